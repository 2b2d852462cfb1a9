package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	dbplugin "github.com/hashicorp/vault/sdk/database/dbplugin/v5"
)

// fileDatabase stores each user's credential in a file. If the settings name a root user, its password is checked.
type fileDatabase struct {
	path, username, password string
}

func newFileDatabase() (any, error) {
	return &fileDatabase{}, nil
}

func (f *fileDatabase) Initialize(_ context.Context, req dbplugin.InitializeRequest) (dbplugin.InitializeResponse, error) {
	f.path, _ = req.Config["folder"].(string)
	if f.path == "" {
		return dbplugin.InitializeResponse{}, errors.New("folder is required")
	}
	f.username, _ = req.Config["username"].(string)
	f.password, _ = req.Config["password"].(string)
	if req.VerifyConnection && req.Config["never_verify"] == nil {
		if err := f.logIn(); err != nil {
			return dbplugin.InitializeResponse{}, err
		}
	}
	response := dbplugin.InitializeResponse{Config: req.Config}
	response.SetSupportedCredentialTypes([]dbplugin.CredentialType{
		dbplugin.CredentialTypePassword, dbplugin.CredentialTypeRSAPrivateKey, dbplugin.CredentialTypeClientCertificate,
	})
	return response, nil
}

func (f *fileDatabase) NewUser(_ context.Context, req dbplugin.NewUserRequest) (dbplugin.NewUserResponse, error) {
	name := fmt.Sprintf("%s-%s-%s", req.UsernameConfig.RoleName, req.UsernameConfig.DisplayName, rand.Text())
	for _, statement := range req.Statements.Commands {
		switch statement {
		case "refuse":
			return dbplugin.NewUserResponse{}, errors.New("syntax error near " + req.Password)
		case "roll back":
			return dbplugin.NewUserResponse{}, fmt.Errorf("rolled back with %v", req.RollbackStatements.Commands)
		case "hang": // the user exists, but the response never arrives
			if err := f.write(name, req.Password); err != nil {
				return dbplugin.NewUserResponse{}, err
			}
			select {}
		}
	}
	credentials := map[dbplugin.CredentialType]string{
		dbplugin.CredentialTypePassword: req.Password, dbplugin.CredentialTypeRSAPrivateKey: string(req.PublicKey),
		dbplugin.CredentialTypeClientCertificate: req.Subject,
	}
	return dbplugin.NewUserResponse{Username: name}, f.write(name, credentials[req.CredentialType])
}

func (f *fileDatabase) UpdateUser(_ context.Context, req dbplugin.UpdateUserRequest) (dbplugin.UpdateUserResponse, error) {
	if req.PublicKey != nil {
		return dbplugin.UpdateUserResponse{}, f.write(req.Username, string(req.PublicKey.NewPublicKey))
	}
	if req.Password == nil {
		return dbplugin.UpdateUserResponse{}, nil
	}
	if slices.Contains(req.Password.Statements.Commands, "refuse") {
		return dbplugin.UpdateUserResponse{}, errors.New("the password is too simple")
	}
	err := f.write(req.Username, req.Password.NewPassword)
	if slices.Contains(req.Password.Statements.Commands, "hang once") && os.Mkdir(filepath.Join(f.path, "hung"), 0o700) == nil {
		select {} // the password has changed, but the response never arrives
	}
	return dbplugin.UpdateUserResponse{}, err
}

func (f *fileDatabase) DeleteUser(_ context.Context, req dbplugin.DeleteUserRequest) (dbplugin.DeleteUserResponse, error) {
	if err := f.logIn(); err != nil {
		return dbplugin.DeleteUserResponse{}, err
	}
	err := os.Remove(filepath.Join(f.path, filepath.Base(req.Username)))
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	return dbplugin.DeleteUserResponse{}, err
}

func (f *fileDatabase) Type() (string, error) { return "folder", nil }

func (f *fileDatabase) Close() error { return nil }

func (f *fileDatabase) logIn() error {
	if f.username == "" {
		_, err := os.Stat(f.path)
		return err
	}
	if password, err := os.ReadFile(filepath.Join(f.path, f.username)); err != nil || string(password) != f.password {
		return fmt.Errorf("%s with the password %s may not log in", f.username, f.password)
	}
	return nil
}

func (f *fileDatabase) write(name, password string) error {
	if err := f.logIn(); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(f.path, filepath.Base(name)), []byte(password), 0o600)
}
