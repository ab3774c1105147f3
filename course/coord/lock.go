package coord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"minikafka/course/queue"
)

// The errors of a Lock and a FencedStore.
//
// Lock 和 FencedStore 返回的错误。
var (
	ErrHeld   = errors.New("lock is held by another owner")
	ErrFenced = errors.New("fencing token is stale")
)

// Lock is one contender for a lease. All contenders share a partition, which holds nothing else and
// has no retention. The message format is yours. A Lock is used by one goroutine.
//
// Lock 是租约的一个竞争者。所有竞争者共用一个分区，该分区别无他用，也不会被清理。消息格式由你决定。
// 每个 Lock 只在一个 goroutine 中使用。
type Lock struct {
	Log   Partition
	Owner string // unique and not empty; 唯一且非空

	next    int64 // first offset that has not been replayed; 下一条要重放的 offset
	holder  string
	token   int64
	expires time.Time
}

//course:solution
type claim struct {
	Owner   string
	Now     time.Time
	TTL     time.Duration
	Release bool
}

// Acquire takes or renews the lease until now+ttl and returns its fencing token. It returns ErrHeld
// if another owner's lease is unexpired at now. Renewing an unexpired lease keeps the token. Every
// new lease has a larger token than all earlier ones. All contenders must agree on who won.
// After a leader change, ReadFrom can end before a message that Append has just acknowledged.
// Acquire must then read again or return an error.
//
// Acquire 获取或续期租约，有效期到 now+ttl，并返回 fencing token。别人的租约在 now 时还没过期则返回 ErrHeld。
// 未过期时续期，token 不变；每个新租约的 token 都大于之前所有的。所有竞争者对“谁赢了”必须得出相同的结论。
// 分区刚换过 Leader 时，ReadFrom 可能还读不到 Append 刚确认的消息，这时要重读或返回错误。
//
//course:task
func (l *Lock) Acquire(ctx context.Context, now time.Time, ttl time.Duration) (token int64, err error) {
	if err := l.submit(ctx, claim{Owner: l.Owner, Now: now, TTL: ttl}); err != nil {
		return 0, err
	}
	if l.holder != l.Owner {
		return 0, ErrHeld
	}
	return l.token, nil
}

// Release ends this owner's lease. It has no effect on the lease of another owner.
//
// Release 释放自己的租约，不能影响别人的租约。
//
//course:task
func (l *Lock) Release(ctx context.Context) error {
	return l.submit(ctx, claim{Owner: l.Owner, Release: true})
}

// submit appends a claim and replays the log up to it. The log's order decides between claims.
//
// submit 写入申请，再把日志重放到这一条为止。谁赢由日志的顺序决定。
//
//course:solution
func (l *Lock) submit(ctx context.Context, c claim) error {
	value, err := json.Marshal(c)
	if err != nil {
		return err
	}
	own, err := l.Log.Append(ctx, queue.Message{Value: value})
	if err != nil {
		return err
	}
	messages, err := l.Log.ReadFrom(ctx, l.next)
	if err != nil {
		return err
	}
	if own < l.next || own >= l.next+int64(len(messages)) {
		return fmt.Errorf("claim at offset %d is not readable: %w", own, queue.ErrOffsetOutOfRange)
	}
	for _, m := range messages[:own+1-l.next] {
		var c claim
		if err := json.Unmarshal(m.Value, &c); err != nil {
			return err
		}
		l.apply(m.Offset, c)
		l.next++
	}
	return nil
}

// apply uses only the time in the claim, so that every contender computes the same state.
//
// apply 只使用申请里的时间，这样所有竞争者算出的状态都相同。
//
//course:solution
func (l *Lock) apply(offset int64, c claim) {
	switch {
	case c.Release:
		if c.Owner == l.holder {
			l.holder = ""
		}
	case l.holder == "" || !c.Now.Before(l.expires):
		l.holder = c.Owner
		l.token = offset + 1
		l.expires = c.Now.Add(c.TTL)
	case c.Owner == l.holder:
		l.expires = c.Now.Add(c.TTL)
	}
}

// FencedStore is a resource that a Lock protects. It is safe for concurrent use.
//
// FencedStore 是受锁保护的资源，必须是并发安全的。
type FencedStore struct {
	mu      sync.Mutex
	highest int64
	value   string
}

// Write stores value, or returns ErrFenced if a write with a larger token has been accepted.
//
// Write 保存 value；如果已经接受过 token 更大的写入，则返回 ErrFenced。
//
//course:task
func (s *FencedStore) Write(token int64, value string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if token < s.highest {
		return ErrFenced
	}
	s.highest = token
	s.value = value
	return nil
}

// Value returns the last accepted value.
//
// Value 返回最近一次被接受的值。
func (s *FencedStore) Value() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.value
}
