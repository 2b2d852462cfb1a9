package main

import (
	"context"
	"crypto/subtle"
	"errors"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/helper/tokenutil"
	"github.com/hashicorp/vault/sdk/logical"
)

// method is an auth method: each guest has a password and token settings.
type method struct {
	*framework.Backend
}

type guest struct {
	tokenutil.TokenParams
	Password  string `json:"password"`
	Groupless bool   `json:"groupless"`
	Renewal   string `json:"renewal"`
}

func newMethod(ctx context.Context, config *logical.BackendConfig) (logical.Backend, error) {
	m := &method{}
	loginFields := map[string]*framework.FieldSchema{
		"name":     {Type: framework.TypeString, Description: "Name of the guest."},
		"password": {Type: framework.TypeString, Description: "Password of the guest.", DisplayAttrs: &framework.DisplayAttributes{Sensitive: true}},
	}
	settings := map[string]*framework.FieldSchema{"name": loginFields["name"], "password": loginFields["password"]}
	settings["groupless"] = &framework.FieldSchema{Type: framework.TypeBool, Description: "The guest is in no group."}
	settings["renewal"] = &framework.FieldSchema{Type: framework.TypeString, Description: "How tokens are renewed."}
	tokenutil.AddTokenFields(settings)
	login := &framework.PathOperation{Callback: m.login, Summary: "Log in."}
	m.Backend = &framework.Backend{
		Help:         "Lets guests log in.",
		BackendType:  logical.TypeCredential,
		PathsSpecial: &logical.Paths{Unauthenticated: []string{"login/*"}},
		AuthRenew:    m.renew,
		Paths: []*framework.Path{
			{
				Pattern: "login/" + framework.GenericNameRegex("name"),
				Fields:  loginFields,
				Operations: map[logical.Operation]framework.OperationHandler{
					logical.UpdateOperation: login, logical.AliasLookaheadOperation: &framework.PathOperation{Callback: lookAhead},
				},
				HelpSynopsis: "Log in as a guest.",
			},
			{
				Pattern: "guest/" + framework.GenericNameRegex("name"),
				Fields:  settings,
				Operations: map[logical.Operation]framework.OperationHandler{
					logical.UpdateOperation: &framework.PathOperation{Callback: m.write},
					logical.ReadOperation:   &framework.PathOperation{Callback: m.read},
					logical.DeleteOperation: &framework.PathOperation{Callback: m.remove},
				},
				HelpSynopsis: "Manage the guests.",
			},
			{
				Pattern: "counts",
				Operations: map[logical.Operation]framework.OperationHandler{
					logical.ReadOperation: &framework.PathOperation{Callback: counts},
				},
				HelpSynopsis: "Count the logins that hang, and their cancellations.",
			},
		},
	}
	if err := m.Setup(ctx, config); err != nil {
		return nil, err
	}
	return m, nil
}

func load(ctx context.Context, storage logical.Storage, name string) (*guest, error) {
	entry, err := storage.Get(ctx, "guest/"+name)
	if entry == nil || err != nil {
		return nil, err
	}
	stored := &guest{}
	return stored, entry.DecodeJSON(stored)
}

func (m *method) write(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	updated := &guest{Password: data.Get("password").(string)}
	updated.Groupless, updated.Renewal = data.Get("groupless").(bool), data.Get("renewal").(string)
	if err := updated.ParseTokenFields(req, data); err != nil {
		return logical.ErrorResponse(err.Error()), logical.ErrInvalidRequest
	}
	entry, err := logical.StorageEntryJSON("guest/"+data.Get("name").(string), updated)
	if err != nil {
		return nil, err
	}
	return nil, req.Storage.Put(ctx, entry)
}

func (m *method) read(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	stored, err := load(ctx, req.Storage, data.Get("name").(string))
	if stored == nil || err != nil {
		return nil, err
	}
	tokenData := map[string]any{}
	stored.PopulateTokenData(tokenData)
	return &logical.Response{Data: tokenData}, nil
}

func (m *method) remove(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	return nil, req.Storage.Delete(ctx, "guest/"+data.Get("name").(string))
}

func lookAhead(_ context.Context, _ *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	return &logical.Response{Auth: &logical.Auth{Alias: &logical.Alias{Name: data.Get("name").(string)}}}, nil
}

func (m *method) login(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	name, password := data.Get("name").(string), data.Get("password").(string)
	if name == "hang" {
		if err := count(ctx, req.Storage, "hanging"); err != nil {
			return nil, err
		}
		<-ctx.Done()
		return nil, count(context.Background(), req.Storage, "cancellations")
	}
	// Failed logins that return auth nevertheless.
	switch unwanted := (&logical.Auth{Policies: []string{"admin"}}); name {
	case "go-error":
		return &logical.Response{Auth: unwanted}, logical.ErrPermissionDenied
	case "error-field":
		return &logical.Response{Auth: unwanted, Data: map[string]any{"error": "denied", "attempts": 1}}, nil
	case "error-status":
		return &logical.Response{Auth: unwanted, Data: map[string]any{logical.HTTPStatusCode: 401}}, nil
	}
	stored, err := load(ctx, req.Storage, name)
	if err != nil {
		return nil, err
	}
	if stored == nil || subtle.ConstantTimeCompare([]byte(stored.Password), []byte(password)) != 1 {
		return logical.ErrorResponse("unknown guest or wrong password"), logical.ErrInvalidCredentials
	}
	auth := &logical.Auth{
		DisplayName:  name,
		Metadata:     map[string]string{"guest": name},
		InternalData: map[string]any{"guest": name},
		LeaseOptions: logical.LeaseOptions{Renewable: true, TTL: 10 * time.Minute},
		Alias:        &logical.Alias{Name: name, Metadata: map[string]string{"house": "ours"}},
		GroupAliases: stored.groups(),
	}
	stored.PopulateTokenAuth(auth)
	return &logical.Response{Auth: auth}, nil
}

func (g *guest) groups() []*logical.Alias {
	if g.Groupless {
		return nil
	}
	return []*logical.Alias{{Name: "guests"}}
}

// renew fails once the guest has been removed. The guest's setting "renewal" selects what other plugins do.
func (m *method) renew(ctx context.Context, req *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	stored, err := load(ctx, req.Storage, req.Auth.InternalData["guest"].(string))
	if err != nil {
		return nil, err
	}
	if stored == nil {
		return nil, errors.New("the guest has left")
	}
	response := &logical.Response{Auth: req.Auth}
	switch stored.Renewal {
	case "decline":
		return nil, nil
	case "unchanged":
		return response, nil
	case "check alias":
		if req.Auth.Alias.Metadata["house"] != "ours" {
			return nil, errors.New("the guest is from another house")
		}
	case "once":
		if req.Auth.InternalData["renewed"] != nil {
			return nil, errors.New("the stay was already extended")
		}
		response.Auth.InternalData["renewed"] = true
	case "look up groups":
		response.Auth.GroupAliases = stored.groups()
	}
	response.Auth.TTL, response.Auth.MaxTTL, response.Auth.Period = stored.TokenTTL, stored.TokenMaxTTL, stored.TokenPeriod
	return response, nil
}
