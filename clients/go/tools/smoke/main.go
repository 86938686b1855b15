// Smoke installs the module in the folder of its argument into new modules, in each way that its README names. There it runs
// the quick start, the examples and the programs of the releases against the broker at KELDA_SERVER.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const modulePath = "github.com/kelda-io/kelda/clients/go"

var quickStartLines = []string{"stored at offset", "hello, world"}

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1]); err != nil {
		log.Fatal("smoke: ", err)
	}
	log.Print("smoke: the quick start, the tasks, the service and the programs of the releases work")
}

func run(source string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()
	source, err := filepath.Abs(source)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "kelda-smoke-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := fromURL(ctx, project{source, filepath.Join(dir, "from-url")}); err != nil {
		return err
	}
	return fromClone(ctx, project{source, filepath.Join(dir, "from-clone")})
}

func fromURL(ctx context.Context, p project) error {
	if err := p.install(ctx, "From a git URL"); err != nil {
		return err
	}
	releases, err := p.addReleases()
	if err = errors.Join(err, p.addImporter(), p.follow(ctx, "With your own protos")); err != nil {
		return err
	}
	if err := p.build(ctx, "./...", modulePath+"/examples/tasks", modulePath+"/examples/service"); err != nil {
		return err
	}
	programs := map[string][]string{
		"quickstart": quickStartLines,
		"tasks":      {"stored at offset", "read 1001 records", "resumed with", "log member got", "worker got", "no such topic"},
		"importer":   {"packed true <nil>"},
	}
	for _, release := range releases {
		programs[release] = []string{"has passed"}
	}
	for name, lines := range programs {
		if err := expect(ctx, p.program(name), lines); err != nil {
			return err
		}
	}
	return useService(ctx, p.program("service"))
}

func fromClone(ctx context.Context, p project) error {
	if err := p.install(ctx, "From a clone"); err != nil {
		return err
	}
	if err := p.build(ctx, "."); err != nil {
		return err
	}
	return expect(ctx, p.program("quickstart"), quickStartLines)
}

// expect runs a program, which must end well and print all parts.
func expect(ctx context.Context, program string, parts []string) error {
	command := exec.CommandContext(ctx, program)
	command.Stderr = os.Stderr
	printed, err := command.Output()
	if err != nil {
		return fmt.Errorf("%s: %w", filepath.Base(program), err)
	}
	for _, part := range parts {
		if !strings.Contains(string(printed), part) {
			return fmt.Errorf("%s: %q is missing in:\n%s", filepath.Base(program), part, printed)
		}
	}
	return nil
}
