// Command checker lets Porcupine judge whether a history of calls about keys is linearizable: go run . HISTORY.json
//
// For the first key that is not, it writes HISTORY.json.html, which shows the calls.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const keyTimeout = time.Minute

var errViolation = errors.New("not linearizable")

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: checker HISTORY.json")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	decoder := json.NewDecoder(file)
	// A renamed field must not turn conditional writes into plain ones.
	decoder.DisallowUnknownFields()
	var history []operation
	if err := decoder.Decode(&history); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	keys, count := byKey(history), 0
	if len(keys) == 0 {
		return fmt.Errorf("%s has no calls to judge", path)
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if err := check(keys[key], path+".html"); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		count += len(keys[key])
	}
	fmt.Printf("%d calls about %d keys are linearizable\n", count, len(keys))
	return nil
}

// byKey splits a history, which is linearizable if that of each key is.
func byKey(history []operation) map[string][]porcupine.Operation {
	var lastNs int64
	for _, it := range history {
		lastNs = max(lastNs, it.StartNs, it.EndNs)
	}
	keys := map[string][]porcupine.Operation{}
	for _, it := range history {
		if it.Outcome.Kind == "unknown" {
			if it.Call.Method == "get" {
				continue
			}
			it.EndNs = lastNs + 1
		}
		key := it.Call.Topic + "/" + it.Call.Key
		keys[key] = append(keys[key], porcupine.Operation{
			Input: it.Call, Call: it.StartNs, Output: it.Outcome, Return: it.EndNs,
			Metadata: fmt.Sprintf("node%d at %d ms", it.Node+1, it.StartNs/1e6),
		})
	}
	return keys
}

func check(operations []porcupine.Operation, page string) error {
	switch porcupine.CheckOperationsTimeout(model, operations, keyTimeout) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return fmt.Errorf("no verdict within %v", keyTimeout)
	}
	assignRows(operations)
	_, info := porcupine.CheckOperationsVerbose(model, operations, keyTimeout)
	stuck := firstUnexplained(operations, info.PartialLinearizations()[0])
	violation := fmt.Errorf("%w: no order explains %s through %s; see %s",
		errViolation, describe(stuck.Input, stuck.Output), stuck.Metadata, page)
	return errors.Join(violation, porcupine.VisualizePath(model, info, page))
}

// assignRows keeps concurrent calls apart on the page.
func assignRows(operations []porcupine.Operation) {
	var ends []int64
	for i, it := range operations {
		row := slices.IndexFunc(ends, func(end int64) bool { return end < it.Call })
		if row < 0 {
			row, ends = len(ends), append(ends, 0)
		}
		operations[i].ClientId, ends[row] = row, it.Return
	}
}

// firstUnexplained returns the call that ends first among those that the longest valid order lacks.
func firstUnexplained(operations []porcupine.Operation, orders [][]int) (first porcupine.Operation) {
	var longest []int
	for _, order := range orders {
		if len(order) > len(longest) {
			longest = order
		}
	}
	for i, it := range operations {
		if (first.Input == nil || it.Return < first.Return) && !slices.Contains(longest, i) {
			first = it
		}
	}
	return first
}
