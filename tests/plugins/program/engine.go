package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/helper/pluginutil"
	"github.com/hashicorp/vault/sdk/helper/wrapping"
	"github.com/hashicorp/vault/sdk/logical"
	"github.com/hashicorp/vault/sdk/rotation"
)

// engine is a secrets engine that hands out keys for rooms, and asks the server for all that a plugin may ask for.
type engine struct {
	*framework.Backend
}

func newEngine(ctx context.Context, config *logical.BackendConfig) (logical.Backend, error) {
	e := &engine{}
	e.Backend = &framework.Backend{
		Help:        "Hands out keys for rooms.",
		BackendType: logical.TypeLogical,
		PathsSpecial: &logical.Paths{
			Unauthenticated: []string{"open/*", "plan"},
			Root:            []string{"master", "safe/"},
			SealWrapStorage: []string{"room/"},
		},
		Paths:          e.paths(),
		Secrets:        []*framework.Secret{e.key()},
		InitializeFunc: e.initialize,
		PeriodicFunc:   func(ctx context.Context, req *logical.Request) error { return count(ctx, req.Storage, "periods") },
		WALRollback:    e.undo,
		RunningVersion: "v1.4.0",
	}
	if err := e.Setup(ctx, config); err != nil {
		return nil, err
	}
	return e, nil
}

var name = map[string]*framework.FieldSchema{"name": {Type: framework.TypeString, Description: "Name of the room."}}

func (e *engine) paths() []*framework.Path {
	read := func(pattern, help string, handler framework.OperationFunc) *framework.Path {
		return &framework.Path{
			Pattern:      pattern,
			Operations:   map[logical.Operation]framework.OperationHandler{logical.ReadOperation: &framework.PathOperation{Callback: handler}},
			HelpSynopsis: help,
		}
	}
	room := framework.GenericNameRegex("name")
	keys := read("key/"+room, "Get a key for a room, which is valid until its lease ends.", e.give)
	keys.Fields = name
	fail := read("fail/"+framework.MatchAllRegex("how"), "Fail in one of the ways in which plugins fail.", fail)
	fail.Fields = map[string]*framework.FieldSchema{"how": {Type: framework.TypeString, Description: "How to fail."}}
	return []*framework.Path{
		{
			Pattern: "room/?$",
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ListOperation: &framework.PathOperation{Callback: e.list},
			},
			HelpSynopsis: "List the rooms.",
		},
		{
			Pattern: "room/" + room,
			Fields: map[string]*framework.FieldSchema{
				"name":  name["name"],
				"floor": {Type: framework.TypeInt, Description: "Floor of the room.", Required: true},
				"tags":  {Type: framework.TypeCommaStringSlice, Description: "What the room has."},
			},
			ExistenceCheck: e.exists,
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.CreateOperation: &framework.PathOperation{Callback: e.write, Summary: "Add a room."},
				logical.UpdateOperation: &framework.PathOperation{Callback: e.write, Summary: "Change a room."},
				logical.ReadOperation:   &framework.PathOperation{Callback: e.read, Summary: "Show a room."},
				logical.DeleteOperation: &framework.PathOperation{Callback: e.remove, Summary: "Remove a room."},
			},
			HelpSynopsis:    "Manage the rooms.",
			HelpDescription: "A room has a floor, and tags that say what is in it.",
		},
		{
			Pattern: "safe/$",
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ListOperation: &framework.PathOperation{Callback: answer("keys", []string{"master"})},
			},
			HelpSynopsis: "List what is in the safe, for which sudo is needed.",
		},
		keys,
		fail,
		read("master", "Show the master key, for which sudo is needed.", answer("key", "master")),
		read("open/door", "Open to everybody.", answer("open", true)),
		read("open/redirect", "Redirect a client, also one without a token.", redirect),
		read("plan", "A plan of the house, as a file.", plan),
		read("parcel", "Get something that only the last recipient may see.", parcel),
		read("server", "Show what the server tells its plugins.", e.server),
		read("request", "Show what a plugin learns about a request.", showRequest),
		read("counts", "Show how often the server has called the engine by itself.", counts),
		{
			Pattern: "half/" + room,
			Fields:  name,
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.UpdateOperation: &framework.PathOperation{Callback: e.half},
			},
			HelpSynopsis: "Begin to build a room, and leave the rest to the rollback.",
		},
		{
			Pattern: "ring/" + room,
			Fields:  name,
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.UpdateOperation: &framework.PathOperation{Callback: e.ring},
			},
			HelpSynopsis: "Send an event.",
		},
	}
}

type room struct {
	Floor int      `json:"floor"`
	Tags  []string `json:"tags"`
}

func (e *engine) list(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	names, err := req.Storage.List(ctx, "room/")
	return logical.ListResponse(names), err
}

func (e *engine) exists(ctx context.Context, req *logical.Request, data *framework.FieldData) (bool, error) {
	entry, err := req.Storage.Get(ctx, "room/"+data.Get("name").(string))
	return entry != nil, err
}

func (e *engine) write(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	if _, given := data.GetOk("floor"); !given && req.Operation == logical.CreateOperation {
		return logical.ErrorResponse("a new room needs a floor"), nil
	}
	entry, err := logical.StorageEntryJSON("room/"+data.Get("name").(string), room{data.Get("floor").(int), data.Get("tags").([]string)})
	if err != nil {
		return nil, err
	}
	if err := req.Storage.Put(ctx, entry); err != nil {
		return nil, err
	}
	if data.Get("floor").(int) > 100 {
		answer := &logical.Response{}
		answer.AddWarning("this is a high house")
		return answer, nil
	}
	return nil, nil
}

func (e *engine) read(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	entry, err := req.Storage.Get(ctx, "room/"+data.Get("name").(string))
	if entry == nil || err != nil {
		return nil, err
	}
	var found room
	err = entry.DecodeJSON(&found)
	return &logical.Response{Data: map[string]any{"floor": found.Floor, "tags": found.Tags}}, err
}

func (e *engine) remove(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	return nil, req.Storage.Delete(ctx, "room/"+data.Get("name").(string))
}

// key is the secret of the engine. A key is valid as long as its entry exists.
func (e *engine) key() *framework.Secret {
	return &framework.Secret{
		Type:            "key",
		Fields:          map[string]*framework.FieldSchema{"key": {Type: framework.TypeString, Description: "The key."}},
		DefaultDuration: time.Hour,
		Renew: func(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
			answer := &logical.Response{Secret: req.Secret}
			answer.Secret.TTL, answer.Secret.MaxTTL = time.Hour, 3*time.Hour
			return answer, count(ctx, req.Storage, "renewals")
		},
		Revoke: func(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
			return nil, req.Storage.Delete(ctx, "key/"+req.Secret.InternalData["key"].(string))
		},
	}
}

// give writes a note before it makes a key, as engines do that make something in another system.
func (e *engine) give(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	key := fmt.Sprintf("%s-%d", data.Get("name"), time.Now().UnixNano())
	note, err := framework.PutWAL(ctx, req.Storage, "key", map[string]any{"name": key})
	if err != nil {
		return nil, err
	}
	if err := req.Storage.Put(ctx, &logical.StorageEntry{Key: "key/" + key, Value: []byte("valid")}); err != nil {
		return nil, err
	}
	if err := framework.DeleteWAL(ctx, req.Storage, note); err != nil {
		return nil, err
	}
	answer := e.Secret("key").Response(map[string]any{"key": key}, map[string]any{"key": key})
	answer.Secret.MaxTTL = 3 * time.Hour
	return answer, nil
}

// half writes a room and an entry in the write-ahead log, as an engine does that dies before it has finished.
func (e *engine) half(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	name := data.Get("name").(string)
	if _, err := framework.PutWAL(ctx, req.Storage, "room", map[string]any{"name": name}); err != nil {
		return nil, err
	}
	return nil, req.Storage.Put(ctx, &logical.StorageEntry{Key: "room/" + name, Value: []byte("{}")})
}

func (e *engine) undo(ctx context.Context, req *logical.Request, kind string, data any) error {
	return req.Storage.Delete(ctx, kind+"/"+data.(map[string]any)["name"].(string))
}

func (e *engine) ring(ctx context.Context, _ *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	name := data.Get("name").(string)
	return nil, logical.SendEvent(ctx, e, "rooms/ring", logical.EventMetadataPath, "room/"+name, "bell", name)
}

// server asks everything that the protocol lets a plugin ask.
func (e *engine) server(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	view := e.System()
	told := map[string]any{
		"default_lease_ttl": int(view.DefaultLeaseTTL().Seconds()),
		"max_lease_ttl":     int(view.MaxLeaseTTL().Seconds()),
		"tainted":           view.Tainted(),
		"caching_disabled":  view.CachingDisabled(),
		"local":             view.LocalMount(),
		"mlock":             view.MlockEnabled(),
		"replication_state": uint32(view.ReplicationState()),
	}
	tell := func(key string, value any, err error) {
		if err != nil {
			value = "error: " + err.Error()
		}
		told[key] = value
	}
	env, err := view.PluginEnv(ctx)
	tell("version", env.GetVaultVersion(), err)
	password, err := view.GeneratePasswordFromPolicy(ctx, "rooms")
	tell("password", password, err)
	// Plugins with settings for rotation ask for this whenever nobody wants one.
	err = view.DeregisterRotationJob(ctx, &rotation.RotationJobDeregisterRequest{MountPoint: req.MountPoint, ReqPath: req.Path})
	tell("without_rotation", true, err)
	cluster, err := view.ClusterID(ctx)
	tell("cluster", cluster, err)
	wrapped, err := view.ResponseWrapData(ctx, map[string]any{"inside": "yes"}, time.Minute, false)
	if err == nil {
		told["wrapped"] = wrapped.Token
	} else {
		tell("wrapped", nil, err)
	}
	token, err := view.GenerateIdentityToken(ctx, &pluginutil.IdentityTokenRequest{Audience: "rooms", TTL: time.Minute})
	if err == nil {
		told["identity_token"] = token.Token.Token()
	} else {
		tell("identity_token", nil, err)
	}
	if req.EntityID != "" {
		entity, err := view.EntityInfo(req.EntityID)
		tell("entity", entity.GetName(), err)
		groups, err := view.GroupsForEntity(req.EntityID)
		names := make([]string, 0, len(groups))
		for _, group := range groups {
			names = append(names, group.GetName())
		}
		tell("groups", names, err)
	}
	return &logical.Response{Data: told}, nil
}

func showRequest(_ context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	told := map[string]any{
		"path": req.Path, "operation": string(req.Operation), "mount_point": req.MountPoint, "mount_type": req.MountType,
		"mount_accessor": req.MountAccessor, "display_name": req.DisplayName, "entity_id": req.EntityID,
		"headers": req.Headers, "token": req.ClientToken, "token_accessor": req.ClientTokenAccessor, "id": req.ID != "",
		"environment": os.Environ(), "arguments": os.Args[1:], "process": os.Getpid(),
	}
	if req.Connection != nil {
		told["address"] = req.Connection.RemoteAddr
	}
	return &logical.Response{Data: told}, nil
}

func answer(key string, value any) framework.OperationFunc {
	return func(context.Context, *logical.Request, *framework.FieldData) (*logical.Response, error) {
		return &logical.Response{Data: map[string]any{key: value}}, nil
	}
}

func plan(context.Context, *logical.Request, *framework.FieldData) (*logical.Response, error) {
	return &logical.Response{Data: map[string]any{
		logical.HTTPContentType: "text/plain", logical.HTTPRawBody: []byte("a house\n"), logical.HTTPStatusCode: http.StatusOK,
	}}, nil
}

func parcel(context.Context, *logical.Request, *framework.FieldData) (*logical.Response, error) {
	return &logical.Response{
		Data:     map[string]any{"inside": "yes"},
		WrapInfo: &wrapping.ResponseWrapInfo{TTL: time.Minute},
	}, nil
}

// redirect asks for response wrapping if the request has the parameter "wrap".
func redirect(_ context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	response := &logical.Response{
		Headers: map[string][]string{"Location": {"/elsewhere"}},
		Data: map[string]any{
			logical.HTTPContentType: "text/plain", logical.HTTPRawBody: []byte("moved"), logical.HTTPStatusCode: 307,
		},
	}
	if req.Data["wrap"] != nil {
		response.WrapInfo = &wrapping.ResponseWrapInfo{TTL: time.Minute}
	}
	return response, nil
}

// fail ends a request in one of the ways in which real plugins do.
func fail(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	switch how := data.Get("how").(string); how {
	case "answer":
		return logical.ErrorResponse("this is the caller's fault"), nil
	case "invalid":
		return logical.ErrorResponse("this is the caller's fault"), logical.ErrInvalidRequest
	case "denied":
		return nil, logical.ErrPermissionDenied
	case "path":
		return nil, logical.ErrUnsupportedPath
	case "operation":
		return nil, logical.ErrUnsupportedOperation
	case "coded":
		return nil, logical.CodedError(http.StatusTeapot, "no coffee")
	case "auth":
		return &logical.Response{Auth: &logical.Auth{Policies: []string{"admin"}}}, nil
	case "redirect":
		return redirect(ctx, req, data)
	case "exit":
		os.Exit(3)
	case "hang":
		<-ctx.Done()
		return nil, ctx.Err()
	case "panic":
		panic("as asked")
	case "large":
		return &logical.Response{Data: map[string]any{"text": strings.Repeat("x", 64<<20)}}, nil
	}
	return nil, errors.New("something broke")
}

func (e *engine) initialize(ctx context.Context, req *logical.InitializationRequest) error {
	return count(ctx, req.Storage, "starts")
}

// counted is no plain number, because the SDK takes an entry that begins with a 4 for compressed.
type counted struct {
	Number int `json:"number"`
}

func count(ctx context.Context, storage logical.Storage, what string) error {
	found := counted{}
	entry, err := storage.Get(ctx, "count/"+what)
	if err != nil {
		return err
	}
	if entry != nil {
		if err := entry.DecodeJSON(&found); err != nil {
			return err
		}
	}
	entry, err = logical.StorageEntryJSON("count/"+what, counted{found.Number + 1})
	if err != nil {
		return err
	}
	return storage.Put(ctx, entry)
}

func counts(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	found := map[string]any{}
	names, err := req.Storage.List(ctx, "count/")
	for _, name := range names {
		entry, err := req.Storage.Get(ctx, "count/"+name)
		if entry == nil || err != nil {
			return nil, err
		}
		each := counted{}
		if err := entry.DecodeJSON(&each); err != nil {
			return nil, err
		}
		found[name] = each.Number
	}
	return &logical.Response{Data: found}, err
}
