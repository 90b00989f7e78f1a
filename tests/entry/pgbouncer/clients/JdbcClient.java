import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;

/** A client with JDBC; see test_sessions.py. */
public class JdbcClient {
  public static void main(String[] arguments) {
    String url = "jdbc:" + arguments[0] + (arguments[1].equals("named") ? "" : "&prepareThreshold=0");
    try {
      Connection[] clients = {DriverManager.getConnection(url), DriverManager.getConnection(url)};
      for (int number = 0; number < Integer.parseInt(arguments[2]); number++) {
        for (int factor = 2; factor <= 3; factor++) {
          Connection client = clients[factor - 2];
          client.setAutoCommit(number % 2 == 0);
          try (var statement = client.prepareStatement("SELECT ?::int * " + factor)) {
            statement.setInt(1, number);
            var rows = statement.executeQuery();
            rows.next();
            System.out.println(rows.getInt(1));
          }
          if (number % 2 == 1) client.commit();
        }
      }
    } catch (SQLException error) {
      System.out.println("error " + error.getSQLState());
    }
  }
}
