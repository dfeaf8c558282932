// Adds to each case on the standard input the images that one version of BuildKit resolves for it.
// scripts/test-dockerfiles.sh builds this file together with the adapter for that version.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"

	specs "github.com/opencontainers/image-spec/specs-go/v1"
)

type testCase struct {
	Text string            `json:"text"`
	Args map[string]string `json:"args"`
	// The images by version and by the host's architecture. They are null if BuildKit fails.
	Images map[string]map[string][]string `json:"images"`
}

// A registry that has every image, and records each request as `REFERENCE ARCHITECTURE`.
type recorder struct {
	lock   sync.Mutex
	images []string
}

func (r *recorder) config(reference string, platform *specs.Platform) []byte {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.images = append(r.images, reference+" "+platform.Architecture)
	return fmt.Appendf(nil, `{"os": "linux", "architecture": %q}`, platform.Architecture)
}

func resolved(test testCase, architecture string) (images []string) {
	// Some versions panic at an empty pattern, which fails the build too.
	defer func() { _ = recover() }()
	registry := &recorder{images: []string{}}
	if convert([]byte(test.Text), test.Args, specs.Platform{OS: "linux", Architecture: architecture}, registry) != nil {
		return nil
	}
	slices.Sort(registry.images)
	return slices.Compact(registry.images)
}

func main() {
	input := json.NewDecoder(os.Stdin)
	output := json.NewEncoder(os.Stdout)
	output.SetEscapeHTML(false)
	for input.More() {
		test := testCase{Images: map[string]map[string][]string{}}
		if err := input.Decode(&test); err != nil {
			log.Fatal(err)
		}
		test.Images[os.Args[1]] = map[string][]string{"amd64": resolved(test, "amd64"), "arm64": resolved(test, "arm64")}
		if err := output.Encode(test); err != nil {
			log.Fatal(err)
		}
	}
}
