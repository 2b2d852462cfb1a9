// Parses .env files with Docker Compose's own parser. Reads a JSON array of texts from standard input, and prints an
// array with the variables of each text, or null if Compose rejects it.
package main

import (
	"encoding/json"
	"log"
	"os"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
)

func main() {
	var texts []string
	if err := json.NewDecoder(os.Stdin).Decode(&texts); err != nil {
		log.Fatal(err)
	}
	results := make([]map[string]string, len(texts))
	for i, text := range texts {
		if variables, err := dotenv.Parse(strings.NewReader(text)); err == nil {
			results[i] = variables
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}
