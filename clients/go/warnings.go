package kelda

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"
)

const (
	// The default log has at most warningsMax lines with one message in each warningPeriod.
	warningsMax   = 10
	warningPeriod = 10 * time.Second
)

// warnings counts the lines of the default log by their message, which is always a constant.
type warnings struct {
	mu     sync.Mutex
	counts map[string]warningCount
}

type warningCount struct {
	since time.Time
	lines int
}

// admit reports whether to log a line, and how many like it were left out before.
func (w *warnings) admit(message string, now time.Time) (suppressed int, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.counts == nil {
		w.counts = map[string]warningCount{}
	}
	count := w.counts[message]
	if now.Sub(count.since) >= warningPeriod {
		suppressed, count = max(count.lines-warningsMax, 0), warningCount{since: now}
	}
	count.lines++
	w.counts[message] = count
	return suppressed, count.lines <= warningsMax
}

// flush tells of the lines that were left out last.
func (w *warnings) flush() {
	w.mu.Lock()
	counts := w.counts
	w.counts = nil
	w.mu.Unlock()
	for message, count := range counts {
		if count.lines > warningsMax {
			slog.Warn(message, "suppressed", count.lines-warningsMax)
		}
	}
}

// warningHandler passes warnings and errors to whichever logger is the default one at that time.
type warningHandler struct {
	warnings *warnings
	attrs    []slog.Attr
}

func (h warningHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && slog.Default().Enabled(ctx, level)
}

func (h warningHandler) Handle(ctx context.Context, line slog.Record) error {
	suppressed, ok := h.warnings.admit(line.Message, line.Time)
	if !ok {
		return nil
	}
	if suppressed > 0 {
		line.Add("suppressed", suppressed)
	}
	return slog.Default().Handler().WithAttrs(h.attrs).Handle(ctx, line)
}

func (h warningHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warningHandler{h.warnings, slices.Concat(h.attrs, attrs)}
}

// WithGroup keeps attributes flat: this package opens no group.
func (h warningHandler) WithGroup(string) slog.Handler { return h }
