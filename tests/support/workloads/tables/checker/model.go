package main

import (
	"encoding/json"
	"fmt"

	"github.com/anishathalye/porcupine"
)

// An operation is a call with all its attempts, as ../history.rs records it.
type operation struct {
	Node    int     `json:"node"`
	StartNs int64   `json:"start_ns"`
	EndNs   int64   `json:"end_ns"`
	Call    call    `json:"call"`
	Outcome outcome `json:"outcome"`
}

type call struct {
	Topic string `json:"topic"`
	Key   string `json:"key"`
	// "get", or a write. A write without a value is a tombstone.
	Method    string    `json:"method"`
	Value     *string   `json:"value,omitzero"`
	Condition condition `json:"condition,omitzero"`
}

type condition struct {
	// "absent", "present", "revision", or empty.
	Kind     string `json:"kind"`
	Revision int64  `json:"revision"`
}

type outcome struct {
	// "found", "absent", "written", "mismatch" or "unknown".
	Kind     string `json:"kind"`
	Value    string `json:"value,omitzero"`
	Revision *int64 `json:"revision,omitzero"`
}

// A state is the newest record of one key.
type state struct {
	isPresent bool
	value     string
	// The highest revision that a call has returned.
	revision int64
	// A write with an unknown outcome came later, and no call has returned its revision yet.
	isNewer bool
}

var model = porcupine.Model{
	Init: func() any { return state{revision: -1} },
	Step: func(before, input, output any) (bool, any) {
		return before.(state).step(input.(call), output.(outcome))
	},
	DescribeOperation: describe,
	DescribeState:     func(s any) string { return fmt.Sprintf("%+v", s) },
}

// step returns whether the call can have this outcome, and the state after it.
func (s state) step(c call, o outcome) (bool, state) {
	isGet := c.Method == "get"
	switch o.Kind {
	case "found", "absent":
		isPossible, next := s.observe(o.Revision)
		return isGet && isPossible && o.Value == s.value, next
	case "mismatch":
		isPossible, next := s.observe(o.Revision)
		return isPossible && !next.meets(c.Condition), next
	case "written":
		isPossible := !isGet && s.meets(c.Condition) && o.Revision != nil && *o.Revision > s.revision
		if isPossible {
			return true, written(c, *o.Revision, false)
		}
	case "unknown":
		// Such a call never returns. If it was lost, the checker puts it after all others.
		if !isGet && s.meets(c.Condition) {
			return true, written(c, s.revision, true)
		}
		return true, s
	}
	return false, s
}

func written(c call, revision int64, isNewer bool) state {
	next := state{revision: revision, isNewer: isNewer}
	if c.Value != nil {
		next.isPresent, next.value = true, *c.Value
	}
	return next
}

// observe returns whether the key can have this revision, or be absent for nil, and the state that knows it.
func (s state) observe(revision *int64) (bool, state) {
	if revision == nil {
		return !s.isPresent, s
	}
	if s.isNewer && *revision > s.revision {
		s.revision, s.isNewer = *revision, false
	}
	return s.meets(condition{"revision", *revision}), s
}

// meets relies on clients that never guess a revision before a call has returned it.
func (s state) meets(c condition) bool {
	switch c.Kind {
	case "absent":
		return !s.isPresent
	case "present":
		return s.isPresent
	case "revision":
		return s.isPresent && !s.isNewer && s.revision == c.Revision
	}
	return c.Kind == ""
}

func describe(input, output any) string {
	text, err := json.Marshal([]any{input, output})
	if err != nil {
		return err.Error()
	}
	return string(text)
}
