package metadata

import "sync/atomic"

// Subscriber is called on the publisher's goroutine with each new image. The response to the
// request that caused the change is delayed until all subscribers return.
type Subscriber func(image *Image, delta *Delta)

// Publisher holds the current image and notifies subscribers of changes. Subscribe and Publish must
// be called from a single goroutine. Image is safe for concurrent use.
type Publisher struct {
	current     atomic.Pointer[Image]
	subscribers []namedSubscriber
}

type namedSubscriber struct {
	name string
	call Subscriber
}

// NewPublisher returns a Publisher with the given initial image.
func NewPublisher(image *Image) *Publisher {
	p := &Publisher{}
	p.current.Store(image)
	return p
}

// Image returns the latest published image.
func (p *Publisher) Image() *Image { return p.current.Load() }

// Subscribe appends a subscriber and immediately calls it with the current image and a full delta.
func (p *Publisher) Subscribe(name string, s Subscriber) {
	p.subscribers = append(p.subscribers, namedSubscriber{name, s})
	image := p.Image()
	s(image, FullDelta(image))
}

// Publish stores the image and then calls the subscribers in order. A nil delta means that only the
// offset changed, and no subscriber is called.
func (p *Publisher) Publish(image *Image, delta *Delta) {
	p.current.Store(image)
	if delta == nil {
		return
	}
	for _, s := range p.subscribers {
		s.call(image, delta)
	}
}
