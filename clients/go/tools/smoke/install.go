package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// importer uses the package that go_package names, as the code does that is generated from a user's proto.
const importer = `package main

import (
	"fmt"

	kelda "github.com/kelda-io/kelda/clients/go"
	named %q
)

func main() {
	var batch *named.RecordBatch
	batch, err := kelda.Pack([]kelda.Record{{}}, kelda.CompressionGzip)
	fmt.Println("packed", batch.GetCompression() == named.Compression_COMPRESSION_GZIP, err)
}
`

// project is a user's module outside the checkout.
type project struct {
	source, dir string
}

// install makes a module with the quick start, and follows the README under a heading.
func (p project) install(ctx context.Context, heading string) error {
	readme, readmeErr := os.ReadFile(filepath.Join(p.source, "README.md"))
	// With these checksums, Go need not ask the checksum database.
	sums, sumsErr := os.ReadFile(filepath.Join(p.source, "go.sum"))
	_, quickStart, _ := strings.Cut(string(readme), "## Quick start")
	_, quickStart, _ = strings.Cut(quickStart, "```go\n")
	quickStart, _, _ = strings.Cut(quickStart, "```")
	return errors.Join(readmeErr, sumsErr,
		p.write("go.mod", "module quickstart\n\ngo 1.27.0\n"),
		p.write("go.sum", string(sums)),
		p.write("main.go", quickStart),
		p.follow(ctx, heading))
}

// addImporter adds a program on the package that the protos name.
func (p project) addImporter() error {
	options := keldav1.File_kelda_v1_record_proto.Options().(*descriptorpb.FileOptions)
	path, _, _ := strings.Cut(options.GetGoPackage(), ";")
	return p.write("importer/main.go", fmt.Sprintf(importer, path))
}

// addReleases adds the program of each release, and returns their names.
func (p project) addReleases() ([]string, error) {
	folders, err := filepath.Glob(filepath.Join(p.source, "../../tests/releases/*/clients/go"))
	if err != nil || len(folders) == 0 {
		return nil, errors.New("no release has a program")
	}
	var names []string
	for _, folder := range folders {
		name := "release-" + filepath.Base(filepath.Join(folder, "../.."))
		names = append(names, name)
		err = errors.Join(err, os.CopyFS(filepath.Join(p.dir, name), os.DirFS(folder)))
	}
	return names, err
}

func (p project) follow(ctx context.Context, heading string) error {
	return p.run(ctx, filepath.Join(p.source, "../follow-readme"), "go", heading)
}

// build puts the programs into the folder bin.
func (p project) build(ctx context.Context, packages ...string) error {
	return p.run(ctx, "go", append([]string{"build", "-ldflags=-s -w", "-o", "bin/"}, packages...)...)
}

func (p project) run(ctx context.Context, program string, arguments ...string) error {
	command := exec.CommandContext(ctx, program, arguments...)
	command.Dir, command.Stdout, command.Stderr = p.dir, os.Stdout, os.Stderr
	command.Env = append(command.Environ(), "GOWORK=off")
	return command.Run()
}

func (p project) write(name, content string) error {
	path := filepath.Join(p.dir, name)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644))
}

func (p project) program(name string) string {
	return filepath.Join(p.dir, "bin", name)
}
