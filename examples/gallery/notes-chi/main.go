package main

import (
	"database/sql"
	"html/template"
	"log"
	"net/http"
	"os"

	"github.com/go-chi/chi/v5"
	"github.com/lib/pq"
)

func main() {
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	page := template.Must(template.ParseFiles("notes.html"))
	router := chi.NewRouter()
	router.Get("/", func(w http.ResponseWriter, r *http.Request) {
		var notes pq.StringArray
		if err := db.QueryRow("SELECT array_agg(text) FROM notes").Scan(&notes); err != nil {
			http.Error(w, "Cannot read the notes", http.StatusInternalServerError)
			return
		}
		page.Execute(w, notes)
	})
	router.Post("/", func(w http.ResponseWriter, r *http.Request) {
		if _, err := db.Exec("INSERT INTO notes VALUES ($1)", r.FormValue("text")); err != nil {
			http.Error(w, "Cannot save the note", http.StatusInternalServerError)
			return
		}
		http.Redirect(w, r, "/", http.StatusSeeOther)
	})
	log.Fatal(http.ListenAndServe(":"+os.Getenv("PORT"), router))
}
