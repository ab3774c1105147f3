package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
	"minikafka/internal/admin/state"
)

// A clone can have the disks, the configs and the addresses of its original, so nothing that is stored tells it from
// the original after a restart. It cannot have the memory of the original's processes. A session is therefore a
// random name that passes only between brokers that run at the same time, and a schedule expires only the backups of
// its own session.
//
// Each broker publishes a random nonce when it starts. A broker that has a session publishes it with the nonces that
// it has read. A broker joins a session only through a record with its own nonce.
//
// Invariant: such a record was written after the broker started, to the state topic that it reads. So every member
// of a session is linked to the first one by processes that ran concurrently in one cluster.
//
// A restarted broker can acquire the lock and start a session before it is offered one. A broker therefore joins every
// session that it is offered, and offers all of them in turn, which preserves the invariant.
const (
	memberKeyPrefix = "backup/member/"
	// adoptionKey holds the session that may also expire the backups of earlier sessions. It is void in a clone,
	// which cannot join that session.
	adoptionKey = "backup/adoption"
	// maxSessions bounds the merged sessions in a record. A broker forgets the oldest ones, and so only expires less.
	maxSessions = 100
)

// memberRecord is the value of a broker's key under memberKeyPrefix.
type memberRecord struct {
	Nonce   string   `json:"nonce"`
	Session string   `json:"session,omitempty"`
	Peers   []string `json:"peers,omitempty"` // The nonces of the other brokers, if Session is set.
	// Merged holds the sessions that the broker has joined, oldest first.
	Merged []string `json:"merged,omitempty"`
}

// sessionMember is the part of one broker in a session. It is safe for concurrent use.
type sessionMember struct {
	key, nonce string

	mu      sync.Mutex
	session string   // The session of the backups that this broker makes.
	merged  []string // Sorted. It is replaced and never modified, because records share it.
}

func newSessionMember(broker string) *sessionMember {
	return &sessionMember{key: memberKeyPrefix + broker, nonce: rand.Text()}
}

// observe joins the sessions that records offer, and returns the record that the broker should have.
func (m *sessionMember) observe(records map[string]memberRecord) memberRecord {
	m.mu.Lock()
	defer m.mu.Unlock()
	own := memberRecord{Nonce: m.nonce}
	for _, key := range slices.Sorted(maps.Keys(records)) {
		r := records[key]
		if r.Session != "" && slices.Contains(r.Peers, m.nonce) {
			m.session = cmp.Or(m.session, r.Session)
			merged := slices.Concat(m.merged, r.Merged, []string{m.session, r.Session})
			slices.Sort(merged)
			merged = slices.Compact(merged)
			m.merged = merged[max(len(merged)-maxSessions, 0):]
		}
		if key != m.key {
			own.Peers = append(own.Peers, r.Nonce)
		}
	}
	own.Session = m.session
	own.Merged = m.merged
	if own.Session == "" {
		own.Peers = nil
	}
	return own
}

// ensureSession returns the broker's session, and starts one if it has none.
func (m *sessionMember) ensureSession() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.session == "" {
		// The time only sorts the sessions by age.
		m.session = fmt.Sprintf("%016x-%s", time.Now().UnixNano(), rand.Text())
	}
	return m.session
}

// isMember reports whether the broker belongs to a session.
func (m *sessionMember) isMember(session string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if session == "" {
		return false
	}
	return session == m.session || slices.Contains(m.merged, session)
}

// sync reads the records of all brokers, and updates the broker's own.
func (m *sessionMember) sync(ctx context.Context, store *state.Store) error {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	values, err := store.List(ctx, memberKeyPrefix)
	if err != nil {
		return err
	}
	records := map[string]memberRecord{}
	for key, value := range values {
		var r memberRecord
		if json.Unmarshal(value, &r) == nil {
			records[key] = r
		}
	}
	own, stored := m.observe(records), records[m.key]
	if own.Nonce == stored.Nonce && own.Session == stored.Session && slices.Equal(own.Peers, stored.Peers) &&
		slices.Equal(own.Merged, stored.Merged) {
		return nil
	}
	return store.Put(ctx, m.key, own)
}

// Adopt declares that the cluster is not a clone. Until all its brokers are down at the same time, its schedule then
// also expires the backups of its series from before it started. It returns the status of the schedule, and with
// dryRun it changes nothing.
func Adopt(ctx context.Context, client *kgo.Client, dryRun bool) (*Status, error) {
	store := state.NewStore(client)
	status, _, err := readStatus(ctx, store)
	switch {
	case err != nil:
		return nil, err
	case status.Session == "":
		return nil, admin.Errorf(admin.ErrNotFound, "the cluster has no scheduled backups; set minikafka.backup.url")
	case dryRun:
		return status, nil
	}
	if err := store.Put(ctx, adoptionKey, status.Session); err != nil {
		return nil, fmt.Errorf("failed to adopt the backups: %w", err)
	}
	return status, nil
}
