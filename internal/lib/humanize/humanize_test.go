package humanize

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestBytesChoosesUnitAfterRounding(t *testing.T) {
	for n, want := range map[int64]string{
		-1:      "?",
		0:       "0 B",
		999:     "999 B",
		1000:    "1.0 kB",
		999_949: "999.9 kB",
		999_950: "1.0 MB",
		25e8:    "2.5 GB",
		2e15:    "2000.0 TB",
	} {
		assert.Equal(t, want, Bytes(n))
	}
}

func TestIDListsKeepTheirOrder(t *testing.T) {
	ids := []int32{3, -1, 20}
	for n, want := range []string{"", "3", "3,-1", "3,-1,20"} {
		assert.Equal(t, want, IDs(ids[:n], ","))
	}
	for n, want := range []string{"", "3", "3 and -1", "3, -1 and 20"} {
		assert.Equal(t, want, IDSeries(ids[:n]))
	}
}
