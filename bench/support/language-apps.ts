/* A small app with real packages in each language. Its page says TITLE. */

export interface LanguageApp {
  /** The first file has the page. */
  files: Record<string, string>
  /** What a developer runs once, and after each change. */
  install: string
  build: string
  /** Listens on `$PORT`. */
  start: string
  /** Written by `install`, and part of the source. */
  lockFile?: string
}

const python: LanguageApp = {
  files: {
    'app.py': `from flask import Flask
app = Flask(__name__)
app.add_url_rule("/", "home", lambda: "TITLE")
`,
    'requirements.txt': 'flask==3.1.3\nflask-sqlalchemy==3.1.1\ngunicorn==23.0.0\n',
  },
  install: 'python3 -m venv .venv && .venv/bin/pip install -r requirements.txt',
  build: 'true',
  start: '.venv/bin/gunicorn --log-level error --bind 127.0.0.1:$PORT app:app',
}

const go: LanguageApp = {
  files: {
    'main.go': `package main
import ("net/http"; "os"; "github.com/go-chi/chi/v5")
func main() {
  router := chi.NewRouter()
  router.Get("/", func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("TITLE")) })
  http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), router)
}
`,
    'go.mod': 'module app\n\ngo 1.24\n\nrequire github.com/go-chi/chi/v5 v5.2.3\n',
  },
  install: 'go mod tidy -modcacherw',
  build: 'CGO_ENABLED=0 go build -o app',
  start: './app',
  lockFile: 'go.sum',
}

const BOOT = '<groupId>org.springframework.boot</groupId>'

const java: LanguageApp = {
  files: {
    'src/main/java/app/App.java': `package app;
import org.springframework.web.bind.annotation.*;
@org.springframework.boot.autoconfigure.SpringBootApplication
@RestController
public class App {
  @GetMapping("/") String home() { return "TITLE"; }
  public static void main(String[] args) { org.springframework.boot.SpringApplication.run(App.class, args); }
}
`,
    'pom.xml': `<project>
  <modelVersion>4.0.0</modelVersion>
  <parent>${BOOT}<artifactId>spring-boot-starter-parent</artifactId><version>4.2.0</version><relativePath/></parent>
  <artifactId>app</artifactId>
  <dependencies><dependency>${BOOT}<artifactId>spring-boot-starter-webmvc</artifactId></dependency></dependencies>
  <build><plugins><plugin>${BOOT}<artifactId>spring-boot-maven-plugin</artifactId></plugin></plugins></build>
</project>
`,
  },
  install: 'true',
  build: 'mvn --batch-mode -Dmaven.repo.local=$HOME/maven -DskipTests package',
  start: 'java -jar target/*.jar --server.address=127.0.0.1 --server.port=$PORT',
}

export const LANGUAGE_APPS = { Python: python, Go: go, Java: java }
