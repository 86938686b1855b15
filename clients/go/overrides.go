package kelda

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// overridesMax limits the warnings that a member remembers.
const overridesMax = 256

// overrideLog has the warnings that a member has logged about declared values. The broker repeats them in each welcome.
type overrideLog map[string]bool

func (seen overrideLog) add(logger *slog.Logger, group string, override *keldav1.SettingOverride) {
	line := fmt.Sprintf("kelda: consumer group %s has declared %s = %s, which holds; this member asked for %s",
		group, override.GetSetting(), cmp.Or(override.GetDeclared(), "(none)"), cmp.Or(override.GetRequested(), "(none)"))
	if seen[line] {
		return
	}
	if len(seen) >= overridesMax {
		clear(seen)
	}
	seen[line] = true
	if _, isLimited := logger.Handler().(warningHandler); isLimited {
		// The line comes only once, so no limit may drop it.
		logger = slog.Default()
	}
	// A filter may have line breaks.
	logger.Warn(strings.NewReplacer("\r", " ", "\n", " ").Replace(line))
}

// knowsFilters reports whether a welcome shows that its node has not ignored the filter of the hello.
func knowsFilters(welcome *keldav1.SubscribeWelcome) bool {
	isFilter := func(override *keldav1.SettingOverride) bool { return override.GetSetting() == "filter" }
	return welcome.GetFilter() != "" || slices.ContainsFunc(welcome.GetOverrides(), isFilter)
}
