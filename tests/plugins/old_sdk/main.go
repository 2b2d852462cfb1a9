// A secrets engine built with the SDK of Vault 1.12, the oldest one whose plugins set up TLS automatically.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"os"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"github.com/hashicorp/vault/sdk/plugin"
)

func writeItem(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	entry, err := logical.StorageEntryJSON("item", req.Data)
	if err != nil {
		return nil, err
	}
	return nil, req.Storage.Put(ctx, entry)
}

func readItem(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	entry, err := req.Storage.Get(ctx, "item")
	if entry == nil || err != nil {
		return nil, err
	}
	response := &logical.Response{}
	return response, entry.DecodeJSON(&response.Data)
}

func deleteItem(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	return nil, req.Storage.Delete(ctx, "item")
}

func listItems(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	keys, err := req.Storage.List(ctx, "")
	return logical.ListResponse(keys), err
}

func newBackend(ctx context.Context, config *logical.BackendConfig) (logical.Backend, error) {
	// Revoking this secret deletes the item.
	secret := &framework.Secret{Type: "item", DefaultDuration: time.Hour, Revoke: deleteItem}
	issue := func(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
		walID, err := framework.PutWAL(ctx, req.Storage, "item", nil)
		if err != nil {
			return nil, err
		}
		return secret.Response(map[string]any{"issued": true}, nil), framework.DeleteWAL(ctx, req.Storage, walID)
	}
	type callbacks = map[logical.Operation]framework.OperationFunc
	backend := &framework.Backend{
		BackendType: logical.TypeLogical,
		Secrets:     []*framework.Secret{secret},
		Paths: []*framework.Path{
			{Pattern: "item", TakesArbitraryInput: true, Callbacks: callbacks{
				logical.ReadOperation: readItem, logical.UpdateOperation: writeItem, logical.DeleteOperation: deleteItem,
			}},
			{Pattern: "items/", Callbacks: callbacks{logical.ListOperation: listItems}},
			{Pattern: "creds", Callbacks: callbacks{logical.ReadOperation: issue}},
		},
	}
	return backend, backend.Setup(ctx, config)
}

func main() {
	options := &plugin.ServeOpts{BackendFactoryFunc: newBackend}
	if os.Getenv("UNWRAP_TLS_CERTIFICATE") != "" {
		// Plugins for earlier versions unwrap their certificate through the API, and fail without a wrapping token.
		options.TLSProviderFunc = func() (*tls.Config, error) { return nil, errors.New("no wrapping token") }
	}
	if plugin.Serve(options) != nil {
		os.Exit(1)
	}
}
