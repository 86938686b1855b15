package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

var (
	get     = call{Method: "get"}
	remove  = call{Method: "delete"}
	absent  = outcome{Kind: "absent"}
	unknown = outcome{Kind: "unknown"}
)

func put(value string) call { return call{Method: "put", Value: &value} }

func (c call) onlyIf(kind string, revision int64) call {
	c.Condition = condition{kind, revision}
	return c
}

func found(value string, revision int64) outcome { return outcome{"found", value, &revision} }
func stored(revision int64) outcome              { return outcome{"written", "", &revision} }
func mismatch(revision int64) outcome            { return outcome{"mismatch", "", &revision} }

// at makes an operation that overlaps only those of the same time.
func at(time int64, c call, o outcome) operation {
	return operation{StartNs: 2 * time, EndNs: 2*time + 1, Call: c, Outcome: o}
}

func judge(t *testing.T, history any) error {
	t.Helper()
	path := filepath.Join(t.TempDir(), "history.json")
	text, err := json.Marshal(history)
	if err := errors.Join(err, os.WriteFile(path, text, 0o600)); err != nil {
		t.Fatal(err)
	}
	return run(path)
}

// Each history follows a put of "a" at revision 0. It is valid, and is not with the wrong outcome for its last call.
func TestOneWrongOutcomeIsAViolation(t *testing.T) {
	for name, test := range map[string]struct {
		history []operation
		wrong   outcome
	}{
		"a purged base": {[]operation{at(1, get, found("a", 0))}, absent},
		"a condition checked past a pending write": {[]operation{
			at(1, put("b"), stored(1)), at(1, put("c").onlyIf("revision", 0), mismatch(1)),
		}, stored(2)},
		"a read without a lease": {[]operation{
			at(1, put("b"), stored(1)), at(1, get, found("a", 0)), at(2, get, found("b", 1)),
		}, found("a", 0)},
		"a stale mismatch": {[]operation{
			at(1, put("b"), stored(1)), at(2, put("c").onlyIf("absent", 0), mismatch(1)),
		}, mismatch(0)},
		"two holders of a lock": {[]operation{
			at(1, remove, stored(1)), at(2, put("b").onlyIf("absent", 0), stored(2)), at(2, put("c").onlyIf("absent", 0), mismatch(2)),
		}, stored(3)},
		"an update of a deleted key": {[]operation{
			at(1, remove, stored(1)), at(2, put("b").onlyIf("present", 0), outcome{Kind: "mismatch"}),
		}, stored(2)},
		"a refusal of the right revision": {[]operation{at(1, put("b").onlyIf("revision", 0), stored(1))}, mismatch(0)},
		"a deleted value that returns":    {[]operation{at(1, remove, stored(1)), at(2, get, absent)}, found("a", 0)},
		"the value of another record":     {[]operation{at(1, get, found("a", 0))}, found("b", 0)},
		"a revision that does not rise":   {[]operation{at(1, put("b"), stored(7))}, stored(0)},
		"an unknown write that is undone": {[]operation{
			at(1, put("b"), unknown), at(2, get, found("a", 0)), at(3, get, found("b", 5)), at(4, get, found("b", 5)),
		}, found("a", 0)},
		"an unknown write that is stored twice": {[]operation{
			at(1, put("b"), unknown), at(2, remove.onlyIf("revision", 0), mismatch(5)), at(3, get, found("b", 5)),
		}, found("b", 6)},
		"an unknown write that ignores its condition": {[]operation{
			at(1, remove, unknown), at(1, put("b").onlyIf("revision", 9), unknown), at(2, get, found("a", 0)),
		}, found("b", 1)},
	} {
		t.Run(name, func(t *testing.T) {
			history := append([]operation{at(0, put("a"), stored(0))}, test.history...)
			if err := judge(t, history); err != nil {
				t.Errorf("the valid history: %v", err)
			}
			history[len(history)-1].Outcome = test.wrong
			if err := judge(t, history); !errors.Is(err, errViolation) {
				t.Errorf("the wrong history: %v", err)
			}
		})
	}
}

func TestAnEmptyOrForeignHistoryGetsNoVerdict(t *testing.T) {
	for _, history := range []any{nil, []operation{at(0, get, unknown)}, []map[string]int{{"begin": 1}}} {
		if err := judge(t, history); err == nil || errors.Is(err, errViolation) {
			t.Errorf("%v: %v", history, err)
		}
	}
}
