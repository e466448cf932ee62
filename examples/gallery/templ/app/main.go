package main

import (
	"database/sql"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"

	"github.com/a-h/templ"
	"github.com/gorilla/sessions"
	_ "github.com/lib/pq"
	"golang.org/x/crypto/bcrypt"

	"files/views"
)

const uploadDir = "./uploads"

var db *sql.DB
var store = sessions.NewCookieStore([]byte(os.Getenv("SESSION_KEY")))

// A form handles a post, and then returns to the home page.
type form func(http.ResponseWriter, *http.Request) error

func (handle form) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := handle(w, r); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

func register(w http.ResponseWriter, r *http.Request) error {
	hash, err := bcrypt.GenerateFromPassword([]byte(r.FormValue("password")), bcrypt.DefaultCost)
	if err != nil {
		return err
	}
	_, err = db.Exec("INSERT INTO accounts VALUES ($1, $2)", r.FormValue("username"), hash)
	return err
}

func login(w http.ResponseWriter, r *http.Request) error {
	var hash []byte
	err := db.QueryRow("SELECT hash FROM accounts WHERE username = $1", r.FormValue("username")).Scan(&hash)
	if err != nil || bcrypt.CompareHashAndPassword(hash, []byte(r.FormValue("password"))) != nil {
		return errors.New("wrong username or password")
	}

	session, _ := store.Get(r, "session")
	session.Values["username"] = r.FormValue("username")
	return session.Save(r, w)
}

func requireLogin(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if session, _ := store.Get(r, "session"); session.Values["username"] == nil {
			http.Error(w, "sign in first", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	}
}

func upload(w http.ResponseWriter, r *http.Request) error {
	file, header, err := r.FormFile("file")
	if err != nil {
		return err
	}
	defer file.Close()

	content, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(uploadDir, header.Filename), content, 0o644)
}

func main() {
	var err error
	if db, err = sql.Open("postgres", os.Getenv("DATABASE_URL")); err != nil {
		log.Fatal(err)
	}
	if _, err = db.Exec("CREATE TABLE IF NOT EXISTS accounts (username text PRIMARY KEY, hash bytea)"); err != nil {
		log.Fatal(err)
	}
	if err = os.MkdirAll(uploadDir, 0o755); err != nil {
		log.Fatal(err)
	}

	http.Handle("GET /{$}", templ.Handler(views.Home("Shared files")))
	http.Handle("GET /static/", http.StripPrefix("/static/", http.FileServer(http.Dir("static"))))
	http.Handle("POST /register", form(register))
	http.Handle("POST /login", form(login))
	http.Handle("POST /files", requireLogin(form(upload)))
	http.Handle("GET /files/", requireLogin(http.StripPrefix("/files/", http.FileServer(http.Dir(uploadDir)))))
	log.Fatal(http.ListenAndServe(":3000", nil))
}
