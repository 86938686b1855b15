package outputs

import "testing"

func TestBatchesOfOneBufferHaveOnlyTheirOwnRecords(t *testing.T) {
	buffer := []byte("abcde")
	var all []Output
	for i, partition := range []int32{0, 1, 1, 0, 2} {
		all = append(all, Output{Destination{"orders", partition}, buffer[i : i+1], 0})
	}
	appends, _ := Join(all, true)
	for i, want := range []string{"ad", "bc", "e"} {
		if got := string(appends[i].GetBatch().GetRecords()); got != want {
			t.Errorf("append %d has %q, want %q", i, got, want)
		}
	}
	if &appends[1].GetBatch().GetRecords()[0] != &buffer[1] {
		t.Error("neighbours were copied")
	}
}
