// Smoke packs the module in the folder of its argument as a module proxy would serve it, and installs that in a new module.
// There it runs the quick start and the examples against the broker at KELDA_SERVER.
package main

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/mod/module"
	modzip "golang.org/x/mod/zip"
)

const modulePath = "github.com/kelda-io/kelda/clients/go"

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1]); err != nil {
		log.Fatal("smoke: ", err)
	}
	log.Print("smoke: the quick start, the tasks and the service work")
}

func run(source string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "kelda-smoke-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := install(ctx, source, dir); err != nil {
		return err
	}
	for program, lines := range map[string][]string{
		"quickstart": {"stored at offset", "hello, world"},
		"tasks":      {"stored at offset", "read 1001 records", "resumed with", "log member got", "worker got", "no such topic"},
	} {
		printed, err := output(exec.CommandContext(ctx, filepath.Join(dir, "bin", program)))
		if err = errors.Join(err, expect(printed, lines...)); err != nil {
			return fmt.Errorf("%s: %w", program, err)
		}
	}
	return useService(ctx, filepath.Join(dir, "bin", "service"))
}

// install builds the programs into dir/bin, against nothing but the zip.
func install(ctx context.Context, source, dir string) error {
	// A folder with a go.mod is left out of the zip, as git leaves this one out of a release.
	if err := writeFiles(source, map[string][]byte{"build/go.mod": []byte("module build\n")}); err != nil {
		return err
	}
	version, packed, err := pack(source)
	if err != nil {
		return err
	}
	archive, err := zip.NewReader(bytes.NewReader(packed), int64(len(packed)))
	if err != nil {
		return err
	}
	content := map[string][]byte{}
	for _, name := range []string{"LICENSE", "README.md", "go.mod", "go.sum"} {
		if content[name], err = fs.ReadFile(archive, modulePath+"@"+version+"/"+name); err != nil {
			return err
		}
	}
	_, quickStart, _ := strings.Cut(string(content["README.md"]), "## Quick start")
	_, quickStart, _ = strings.Cut(quickStart, "```go\n")
	quickStart, _, _ = strings.Cut(quickStart, "```")
	served := "proxy/" + modulePath + "/@v/" + version
	if err := writeFiles(dir, map[string][]byte{
		served + ".zip":  packed,
		served + ".mod":  content["go.mod"],
		served + ".info": fmt.Appendf(nil, `{"Version": %q}`, version),
		"app/go.mod":     fmt.Appendf(nil, "module quickstart\n\ngo 1.25.0\n\nrequire %s %s\n", modulePath, version),
		"app/go.sum":     content["go.sum"],
		"app/main.go":    []byte(quickStart),
	}); err != nil {
		return err
	}
	upstream, err := output(exec.CommandContext(ctx, "go", "env", "GOPROXY"))
	if err != nil {
		return err
	}
	build := exec.CommandContext(ctx, "go", "build", "-mod=mod", "-ldflags=-s -w", "-o", "../bin/",
		".", modulePath+"/examples/tasks", modulePath+"/examples/service")
	build.Dir = filepath.Join(dir, "app")
	build.Env = append(os.Environ(), "GOWORK=off", "GONOSUMDB="+modulePath,
		"GOPROXY=file://"+filepath.Join(dir, "proxy")+","+strings.TrimSpace(upstream))
	_, err = output(build)
	return err
}

// pack names the version after the content. So the test can share the module cache, and need not compile gRPC again.
func pack(source string) (version string, packed []byte, err error) {
	var unnamed, named bytes.Buffer
	if err := modzip.CreateFromDir(&unnamed, module.Version{Path: modulePath, Version: "v0.0.0"}, source); err != nil {
		return "", nil, err
	}
	hash := sha256.Sum256(unnamed.Bytes())
	version = fmt.Sprintf("v0.0.0-smoke%x", hash[:8])
	err = modzip.CreateFromDir(&named, module.Version{Path: modulePath, Version: version}, source)
	return version, named.Bytes(), err
}

func writeFiles(dir string, files map[string][]byte) error {
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644)); err != nil {
			return err
		}
	}
	return nil
}

func output(command *exec.Cmd) (string, error) {
	command.Stderr = os.Stderr
	printed, err := command.Output()
	return string(printed), err
}

func expect(printed string, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(printed, part) {
			return fmt.Errorf("%q is missing in:\n%s", part, printed)
		}
	}
	return nil
}
