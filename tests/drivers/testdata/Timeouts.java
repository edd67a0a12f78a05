import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;

// Usage: Timeouts URL jdbc/TIMEOUT/MODE... It runs the cases of JDBC, as described in timeouts_test.go.
public class Timeouts {
    public static void main(String[] args) throws Exception {
        List<Thread> secondWrites = new ArrayList<>();
        for (String name : List.of(args).subList(1, args.length)) {
            String url = args[0] + "&ApplicationName=" + name;
            if (name.contains("/socketTimeout/")) {
                url += "&socketTimeout=5";
            }
            Connection connection =
                    DriverManager.getConnection(url, System.getenv("PGUSER"), System.getenv("PGPASSWORD"));
            connection.setAutoCommit(name.endsWith("/autocommit"));
            if (name.contains("/setNetworkTimeout/")) {
                connection.setNetworkTimeout(Runnable::run, 5000);
            }
            write(connection, "before:" + name);
            secondWrites.add(new Thread(() -> write(connection, name)));
        }

        System.in.read();
        secondWrites.forEach(Thread::start);
    }

    static void write(Connection connection, String id) {
        try {
            PreparedStatement insert = connection.prepareStatement("insert into transactions values (?)");
            if (id.contains("/setQueryTimeout/")) {
                insert.setQueryTimeout(5);
            }
            insert.setString(1, id);
            insert.execute();
            if (!connection.getAutoCommit()) {
                connection.commit();
            }
            System.out.println("ok " + id);
        } catch (SQLException e) {
            System.out.println("error " + id + " " + e.getSQLState() + " " + e.getCause());
        }
    }
}
