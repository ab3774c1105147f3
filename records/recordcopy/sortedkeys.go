package recordcopy

import (
	"iter"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordquery"
)

// newKeySorter returns an empty sorter, which the caller must close. It is that of consume --latest-per-key, so it has
// the same meaning of "latest" and the same bound on memory.
func (c *Copier) newKeySorter() recordquery.LatestPerKey {
	return recordquery.NewLatestPerKey(c.options.Storage)
}

// keyCursor looks up the entries of a sorter in ascending order.
type keyCursor struct {
	next func() (*kgo.Record, error, bool)
	stop func()
	head *kgo.Record // The first entry that has not been passed, or nil before the first.
}

// newKeyCursor returns a cursor, whose stop the caller must call.
func newKeyCursor(sorter recordquery.LatestPerKey) *keyCursor {
	next, stop := iter.Pull2(sorter.All())
	return &keyCursor{next: next, stop: stop}
}

// find returns the entry with the topic and the key of wanted, or nil. The result is valid until the next call.
func (k *keyCursor) find(wanted *kgo.Record) (*kgo.Record, error) {
	for k.head == nil || recordquery.CompareKeys(k.head, wanted) < 0 {
		entry, err, ok := k.next()
		if k.head = entry; !ok || err != nil {
			return nil, err
		}
	}
	if recordquery.CompareKeys(k.head, wanted) != 0 {
		return nil, nil
	}
	return k.head, nil
}
