// A plugin for the tests. Its argument selects whether it is a secrets engine, an auth method or a database. One binary
// serves all three, because linking takes longer than compiling.
package main

import (
	"os"

	dbplugin "github.com/hashicorp/vault/sdk/database/dbplugin/v5"
	"github.com/hashicorp/vault/sdk/logical"
	"github.com/hashicorp/vault/sdk/plugin"
)

func main() {
	kind := "secret"
	if len(os.Args) > 1 {
		kind = os.Args[1]
	}
	factories := map[string]logical.Factory{"secret": newEngine, "auth": newMethod}
	serve := plugin.ServeMultiplex
	if os.Getenv("ONE_PROCESS_PER_MOUNT") != "" {
		serve = plugin.Serve
	}
	switch {
	case kind == "database":
		dbplugin.ServeMultiplex(newFileDatabase)
	case factories[kind] == nil:
		os.Exit(64)
	default:
		if serve(&plugin.ServeOpts{BackendFactoryFunc: factories[kind]}) != nil {
			os.Exit(1)
		}
	}
}
