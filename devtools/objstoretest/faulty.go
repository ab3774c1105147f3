package objstoretest

import (
	"context"

	"minikafka/internal/lib/objstore"
)

// Op is a kind of operation of a Store.
type Op string

// The operations.
const (
	OpPut    Op = "put"
	OpGet    Op = "get"
	OpList   Op = "list"
	OpDelete Op = "delete"
)

// Call describes an operation for a FaultRule.
type Call struct {
	Op  Op
	Key string
	// Bytes is the size of the data of a write, or of a read once it has run.
	Bytes int
}

// IsWrite reports whether the operation changes the store.
func (c *Call) IsWrite() bool { return c.Op != OpGet && c.Op != OpList }

// FaultRule replaces an operation, which it can perform by calling run. It can thus fail or delay the operation,
// or lose its response. It is called concurrently.
type FaultRule func(ctx context.Context, call *Call, run func() error) error

// Faulty wraps a store to inject the faults of rule.
func Faulty(inner objstore.Store, rule FaultRule) objstore.Store { return &faulty{inner, rule} }

type faulty struct {
	inner objstore.Store
	rule  FaultRule
}

func (f *faulty) URL() string { return f.inner.URL() }

func (f *faulty) Put(ctx context.Context, key string, data []byte) error {
	return f.rule(ctx, &Call{OpPut, key, len(data)}, func() error { return f.inner.Put(ctx, key, data) })
}

func (f *faulty) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	call := &Call{Op: OpGet, Key: key}
	err = f.rule(ctx, call, func() (err error) {
		data, err = f.inner.Get(ctx, key, offset, length)
		call.Bytes = len(data)
		return err
	})
	return data, err
}

func (f *faulty) List(ctx context.Context, dir string) (objects []objstore.Object, err error) {
	err = f.rule(ctx, &Call{Op: OpList, Key: dir}, func() (err error) {
		objects, err = f.inner.List(ctx, dir)
		return err
	})
	return objects, err
}

func (f *faulty) Delete(ctx context.Context, key string) error {
	return f.rule(ctx, &Call{Op: OpDelete, Key: key}, func() error { return f.inner.Delete(ctx, key) })
}
