package shop

import (
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var vault struct {
	Nodes []struct {
		Address string `json:"api_address"`
	}
	Token string `json:"root_token"`
}

func TestMain(m *testing.M) {
	folder, _ := os.MkdirTemp("", "caveau-")
	file := filepath.Join(folder, "vault.json")
	server := exec.Command("caveau", "server", "-dev", "-dev-control", "-dev-listen-address=127.0.0.1:0",
		"-dev-no-store-token", "-dev-seed=seed.yaml", "-dev-cluster-json="+file)
	server.Stderr = os.Stderr
	input, _ := server.StdinPipe()
	if err := server.Start(); err != nil {
		log.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- server.Wait() }()
	var text []byte
	for ; len(text) == 0; text, _ = os.ReadFile(file) {
		select {
		case err := <-ended:
			log.Fatalf("The server did not start (%v). Its message is above.", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
	os.RemoveAll(folder)
	json.Unmarshal(text, &vault)
	status := m.Run()
	input.Close()
	<-ended
	os.Exit(status)
}

func request(t *testing.T, method, path string) string {
	asked, _ := http.NewRequest(method, vault.Nodes[0].Address+"/v1/"+path, nil)
	asked.Header.Set("X-Vault-Token", vault.Token)
	answer, err := http.DefaultClient.Do(asked)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	body, _ := io.ReadAll(answer.Body)
	return string(body)
}

func TestPassword(t *testing.T) {
	t.Cleanup(func() { request(t, "POST", "sys/dev/reset") })
	if found := request(t, "GET", "secret/data/shop/db"); !strings.Contains(found, `"password":"hunter2"`) {
		t.Error(found)
	}
}
