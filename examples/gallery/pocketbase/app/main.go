package main

import (
	"log"
	"net/http"

	"github.com/pocketbase/pocketbase"
	"github.com/pocketbase/pocketbase/core"
)

func home(request *core.RequestEvent) error {
	return request.HTML(http.StatusOK, "<h1>Shared files</h1>")
}

func main() {
	app := pocketbase.New()

	app.OnServe().BindFunc(func(server *core.ServeEvent) error {
		server.Router.GET("/{$}", home)
		return server.Next()
	})

	if err := app.Start(); err != nil {
		log.Fatal(err)
	}
}
