package kelda

import (
	"os"
	"testing"
)

func TestOnlyRegularFilesAreReadAgain(t *testing.T) {
	device, first := os.DevNull, &transport{files: pemFiles{roots: "from a pipe"}}
	source := transportSource{caFile: &device, current: first}
	if current, err := source.get(0); current != first || err != nil {
		t.Fatalf("the file was read again: %v", err)
	}
}
