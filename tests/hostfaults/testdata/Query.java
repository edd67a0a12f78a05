import java.sql.DriverManager;

// Runs one statement. The arguments are the URL and the statement; the password is in PGPASSWORD.
public class Query {
    public static void main(String[] args) throws Exception {
        try (var conn = DriverManager.getConnection(args[0], System.getenv("PGUSER"), System.getenv("PGPASSWORD"))) {
            conn.createStatement().execute(args[1]);
        }
    }
}
