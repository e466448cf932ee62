import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.servlet.ServletContextHandler;
import org.eclipse.jetty.servlet.ServletHolder;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.web.bind.annotation.*;
import org.springframework.web.context.support.StaticWebApplicationContext;
import org.springframework.web.servlet.DispatcherServlet;
import org.springframework.web.servlet.mvc.method.annotation.*;
import org.springframework.web.util.HtmlUtils;

@RestController
@RequestMapping(path = "/", produces = "text/html")
public class Notes {
    private static final JdbcTemplate db = new JdbcTemplate(new DriverManagerDataSource(System.getenv("JDBC_DATABASE_URL")));

    @GetMapping
    public String list() {
        var notes = db.query("SELECT text FROM notes", (row, index) -> "<p>" + HtmlUtils.htmlEscape(row.getString(1)));
        return "<h1>Notes</h1><form method='post'><input name='text'></form>" + String.join("", notes);
    }

    @PostMapping
    public String add(@RequestParam("text") String text) {
        db.update("INSERT INTO notes VALUES (?)", text);
        return list();
    }

    public static void main(String[] args) throws Exception {
        db.execute("SELECT pg_advisory_xact_lock(1); CREATE TABLE IF NOT EXISTS notes (text text)");
        var context = new StaticWebApplicationContext();
        for (var bean : new Class<?>[] {Notes.class, RequestMappingHandlerMapping.class, RequestMappingHandlerAdapter.class})
            context.registerSingleton(bean.getName(), bean);
        var server = new Server(Integer.parseInt(System.getenv("PORT")));
        new ServletContextHandler(server, "/").addServlet(new ServletHolder(new DispatcherServlet(context)), "/");
        server.start();
    }
}
