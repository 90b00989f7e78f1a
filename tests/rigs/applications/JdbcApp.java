import com.zaxxer.hikari.HikariDataSource;
import com.zaxxer.hikari.util.PropertyElf;
import java.io.StringReader;
import java.sql.SQLException;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;

/** An application with JDBC and HikariCP; see running.py. */
public class JdbcApp {
  public static void main(String[] arguments) throws Exception {
    var settings = new Properties();
    settings.load(new StringReader(System.getenv("APP_POOL")));
    var pool = new HikariDataSource();
    PropertyElf.setTargetFromProperties(pool, settings);
    pool.setJdbcUrl(System.getenv("APP_STRING"));
    for (int index = 0; index < Integer.parseInt(System.getenv("APP_WORKERS")); index++) {
      int worker = index;
      new Thread(() -> work(pool, worker)).start();
    }
  }

  static double now() {
    return System.nanoTime() / 1e9;
  }

  static void work(HikariDataSource pool, int worker) {
    for (int number = 0; ; number++) {
      String key = System.getenv("APP_NAME") + "-" + worker + "-" + number;
      double began = now();
      try (var connection = pool.getConnection();
          var insert = connection.prepareStatement(System.getenv("APP_STATEMENT"))) {
        insert.setString(1, key);
        insert.execute();
        System.out.println(key + " " + worker + " " + began + " " + now());
      } catch (SQLException error) {
        System.err.println(now() + " " + error);
      }
      LockSupport.parkNanos((long) (Double.parseDouble(System.getenv("APP_PAUSE")) * 1e9));
    }
  }
}
