package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// useService starts examples/service, posts an order, waits until it is shipped, and stops the service.
func useService(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	service := exec.CommandContext(ctx, path, "-listen", "127.0.0.1:0")
	service.Stderr = os.Stderr
	stdout, err := service.StdoutPipe()
	if err != nil {
		return err
	}
	if err := service.Start(); err != nil {
		return err
	}
	if err := converse(ctx, service.Process, bufio.NewScanner(stdout)); err != nil {
		cancel()
		return fmt.Errorf("service: %w (%v)", err, service.Wait())
	}
	return service.Wait()
}

func converse(ctx context.Context, service *os.Process, lines *bufio.Scanner) error {
	address, err := await(lines, "listening on ")
	if err != nil {
		return err
	}
	order := rand.Text()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+"/orders/ada", strings.NewReader(order))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusAccepted {
		return fmt.Errorf("the answer to an order is %s", response.Status)
	}
	if _, err := await(lines, fmt.Sprintf("shipped %q to ada", order)); err != nil {
		return err
	}
	if err := service.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	_, err = await(lines, "stopped")
	return err
}

// await returns the rest of the next line that starts with prefix.
func await(lines *bufio.Scanner, prefix string) (string, error) {
	for lines.Scan() {
		if rest, ok := strings.CutPrefix(lines.Text(), prefix); ok {
			return rest, nil
		}
	}
	return "", fmt.Errorf("it did not print %q", prefix)
}
