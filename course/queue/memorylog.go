package queue

import "sync"

// MemoryLog is a Log in memory. The zero value is an empty log.
//
// MemoryLog 是内存中的 Log，零值就是一份空日志。
type MemoryLog struct {
	mu       sync.RWMutex
	messages []Message
}

// Append implements Log.
//
// 要求见 message.go 中的 Log.Append。
//
//course:task
func (l *MemoryLog) Append(messages []Message) (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	base := int64(len(l.messages))
	for i, m := range messages {
		stored := m.Clone()
		stored.Offset = base + int64(i)
		l.messages = append(l.messages, stored)
	}
	return base, nil
}

// Read implements Log.
//
// 要求见 message.go 中的 Log.Read。
//
//course:task
func (l *MemoryLog) Read(offset int64, limit int) ([]Message, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	end := int64(len(l.messages))
	if offset < 0 || offset > end {
		return nil, ErrOffsetOutOfRange
	}
	// Stored messages never change, so the result can share their memory. Limiting its capacity
	// keeps an append by the caller from overwriting the log.
	// 已保存的消息不会再变，所以结果可以共用内存。限制容量，是为了不让调用方的 append 覆盖日志。
	to := offset + min(int64(limit), end-offset)
	return l.messages[offset:to:to], nil
}

// Offsets implements Log.
//
// 要求见 message.go 中的 Log.Offsets。
//
//course:task
func (l *MemoryLog) Offsets() (start, end int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return 0, int64(len(l.messages))
}
