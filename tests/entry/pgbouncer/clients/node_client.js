// A client with node-postgres; see test_sessions.py.
const pg = require("pg");

async function main(url, statements, rounds) {
  const clients = new Map([2, 3].map((factor) => [factor, new pg.Client(url)]));
  for (const client of clients.values()) await client.connect();
  const name = statements === "named" ? "product" : undefined;
  try {
    for (let number = 0; number < Number(rounds); number++) {
      for (const [factor, client] of clients) {
        if (number % 2) await client.query("BEGIN");
        const text = `SELECT $1::int * ${factor} AS product`;
        const { rows } = await client.query({ name, text, values: [number] });
        console.log(String(rows[0].product));
        if (number % 2) await client.query("COMMIT");
      }
    }
  } catch (error) {
    console.log(`error ${error.code}`);
  }
  for (const client of clients.values()) await client.end();
}

main(...process.argv.slice(2));
