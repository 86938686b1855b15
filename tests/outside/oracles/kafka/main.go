// Compares server/kafka with franz-go.
//
// franz-go encodes a random message. Kelda decodes it, and must find the same value in each named field. Then both
// encode it in each version of its API, and the bytes must be equal. Batches go from each codec to each codec.
package main

import (
	"bufio"
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"os/exec"
	"strings"
)

type oracle struct {
	*rand.Rand
	toDriver   io.WriteCloser
	fromDriver *bufio.Reader
	// In round 0, no field is null, empty or zero.
	round  int
	cases  int
	failed map[string]bool
}

func main() {
	seed := flag.Int64("seed", 1, "seed of the random values")
	rounds := flag.Int("rounds", 8, "cases for each pair of versions or codecs")
	flag.Parse()
	driver := exec.Command(flag.Arg(0))
	driver.Stderr = os.Stderr
	o := &oracle{
		Rand:       rand.New(rand.NewSource(*seed)),
		toDriver:   must(driver.StdinPipe()),
		fromDriver: bufio.NewReader(must(driver.StdoutPipe())),
		failed:     map[string]bool{},
	}
	check(driver.Start())
	o.compareErrorCodes()
	for o.round = range *rounds {
		o.compareMessages()
		o.compareBatches()
	}
	check(o.toDriver.Close())
	check(driver.Wait())
	fmt.Printf("%d cases with seed %d; %d subjects differ\n", o.cases, *seed, len(o.failed))
	if len(o.failed) > 0 {
		os.Exit(1)
	}
}

// ask returns the bytes that Kelda has written, and its description of the input.
func (o *oracle) ask(command string, input []byte) ([]byte, string, error) {
	must(fmt.Fprintf(o.toDriver, "%s %x\n", command, input))
	line := strings.TrimSuffix(must(o.fromDriver.ReadString('\n')), "\n")
	output, text, _ := strings.Cut(line, " ")
	if output == "refused" {
		return nil, "", fmt.Errorf("refused: %s", text)
	}
	return must(hex.DecodeString(output)), text, nil
}

// report counts a case, and prints the first difference of each subject.
func (o *oracle) report(subject string, from, to any, err error) {
	o.cases++
	if err != nil && !o.failed[subject] {
		o.failed[subject] = true
		fmt.Printf("%s, from %v to %v: %.600s\n", subject, from, to, err)
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
