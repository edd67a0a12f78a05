import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;

// Usage: Hikari HOST PORT. It runs transactions until it is killed, and prints the outcome of each.
public class Hikari {
    public static void main(String[] args) throws Exception {
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl("jdbc:postgresql://" + args[0] + ":" + args[1]
                + "/postgres?sslmode=require&sslResponseTimeout=35000");
        pool.setUsername(System.getenv("PGUSER"));
        pool.setPassword(System.getenv("PGPASSWORD"));
        pool.setAutoCommit(false);
        pool.setMaximumPoolSize(1);

        for (int n = 0; ; n++) {
            Thread.sleep(5);
            String id = "hikari-" + n;
            boolean committed = false;
            try (Connection c = pool.getConnection();
                    PreparedStatement insert = c.prepareStatement("insert into transactions values (?)")) {
                insert.setString(1, id);
                insert.execute();
                c.commit();
                committed = true;
                System.out.println("ok " + id);
            } catch (SQLException e) {
                if (!committed) {
                    System.out.println("error " + id + " " + e.toString().replace('\n', ' '));
                }
            }
        }
    }
}
