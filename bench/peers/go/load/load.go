// Package load has what the Go programs share: the values, and the commands that ../../programs.py describes.
package load

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"log"
	"math/rand/v2"
	"slices"
	"time"
)

// InFlight is the most records without an ack.
const InFlight = 4096

var pool [1021][1024]byte

func init() {
	// With a fixed seed, a process can check the records that another has produced.
	random := rand.NewChaCha8([32]byte{})
	for i := range pool {
		Must(random.Read(pool[i][:]))
	}
}

// MakeCompressible rebuilds the values from 128 words of 8 bytes, so that LZ4 shrinks them to about two fifths.
func MakeCompressible() {
	const wordBytes = 8
	words := pool[0]
	for i := range pool {
		for word := range slices.Chunk(pool[i][:], wordBytes) {
			copy(word, words[int(word[0])*wordBytes%len(words):])
		}
	}
}

// Value is the value of the record with this number.
func Value(number int) []byte { return pool[number%len(pool)][:] }

// Values yields the values in turn, from the record first on, until the time is over.
func Values(first int, seconds float64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		start := time.Now()
		for n := first; n%64 != 0 || time.Since(start).Seconds() < seconds; n++ {
			if !yield(Value(n)) {
				return
			}
		}
	}
}

// Check compares the records that are read with those that were produced, and times them.
type Check struct {
	Count int
	first time.Time
}

// Take checks the next record.
func (c *Check) Take(value []byte) {
	if c.Count == 0 {
		c.first = time.Now()
	}
	if !bytes.Equal(value, Value(c.Count)) {
		log.Fatalf("record %d differs", c.Count)
	}
	c.Count++
}

// Result is the answer to the command read.
func (c *Check) Result() []any { return Since(c.Count, c.first) }

// Since is the answer for count records that began at start.
func Since(count int, start time.Time) []any { return []any{count, time.Since(start).Seconds()} }

// OK ends the program if there is an error.
func OK(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Must is OK for a call that also returns a value.
func Must[T any](value T, err error) T {
	OK(err)
	return value
}

// Commands are the functions of a program by name.
type Commands map[string]func(address, topic string, amount float64) []any

// Serve answers commands until the input ends.
func Serve(commands Commands) {
	for {
		var name, address, topic string
		var amount float64
		_, err := fmt.Scan(&name, &address, &topic, &amount)
		if err == io.EOF {
			return
		}
		OK(err)
		fmt.Println(commands[name](address, topic, amount)...)
	}
}
