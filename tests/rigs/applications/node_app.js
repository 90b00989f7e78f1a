// An application with node-postgres; see running.py.
const pg = require("pg");
const { setTimeout: sleep } = require("timers/promises");

const { APP_NAME, APP_STRING, APP_POOL, APP_WORKERS, APP_PAUSE } = process.env;
const urls = APP_STRING.split("\n");
const now = () => Number(process.hrtime.bigint()) / 1e9;
const report = (error) => console.error(`${now()} ${error}`);
const pool = APP_POOL
  ? new Function("pg", "urls", `${APP_POOL}; return pool;`)(pg, urls)
  : new pg.Pool({ connectionString: urls[0] });
pool.on("error", report);

async function work(worker) {
  for (let number = 0; ; number++) {
    const key = `${APP_NAME}-${worker}-${number}`;
    const began = now();
    try {
      await pool.query(process.env.APP_STATEMENT.replace("?", () => "$1"), [key]);
      console.log(`${key} ${worker} ${began} ${now()}`);
    } catch (error) {
      report(error);
    }
    await sleep(APP_PAUSE * 1000);
  }
}

Promise.allSettled(Array.from({ length: 5 }, () => pool.query("SELECT 1"))).then(() => {
  for (let worker = 0; worker < APP_WORKERS; worker++) work(worker);
});
