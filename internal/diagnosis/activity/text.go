package activity

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits on what a client can make an event retain.
const (
	MaxNameBytes   = 256
	MaxReasonBytes = 512
	// maxListedEntries limits the sum of the topics and partitions in Event.Topics.
	maxListedEntries = 2000
)

// CleanText returns text that a client has supplied in a form that is safe to print: at most
// maxBytes bytes of it followed by "...", with each unprintable character and invalid byte escaped
// as in a Go string. It does not allocate if text needs no change.
func CleanText(text string, maxBytes int) string {
	if len(text) <= maxBytes && isPrintable(text) {
		return text
	}
	var cleaned strings.Builder
	for len(text) > 0 {
		_, size := utf8.DecodeRuneInString(text)
		character := text[:size]
		if !isPrintable(character) {
			character = strings.Trim(strconv.QuoteToASCII(character), `"`)
		}
		if cleaned.Len()+len(character) > maxBytes {
			return cleaned.String() + "..."
		}
		cleaned.WriteString(character)
		text = text[size:]
	}
	return cleaned.String()
}

// WithoutDigits returns the part of a rejection's reason that identifies the mistake. Sizes, offsets
// and ports differ between the attempts.
func WithoutDigits(reason string) string {
	return strings.Map(func(r rune) rune {
		if '0' <= r && r <= '9' {
			return -1
		}
		return r
	}, reason)
}

func isPrintable(text string) bool {
	for _, r := range text {
		isPrintableASCII := ' ' <= r && r <= '~'
		if isPrintableASCII {
			continue
		}
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return false
		}
	}
	return true
}

// cleanNames applies CleanText to the fields that identify the client, the resources and the reason.
func (e *Event) cleanNames() {
	e.Client.ID = CleanText(e.Client.ID, MaxNameBytes)
	e.Client.Host = strings.TrimPrefix(e.Client.Host, "/") // Kafka's format.
	e.Group = e.cleanResourceName(e.Group)
	e.Topic = e.cleanResourceName(e.Topic)
	e.TransactionalID = e.cleanResourceName(e.TransactionalID)
	e.Reason = CleanText(e.Reason, MaxReasonBytes)
}

func (e *Event) cleanResourceName(name string) string {
	cleaned := CleanText(name, MaxNameBytes)
	if cleaned != name {
		e.hasAlteredName = true
	}
	return cleaned
}

// clone returns a cleaned copy of e that shares no memory with the request. cleanNames has been
// called.
func (e *Event) clone() *Event {
	c := new(*e)
	c.Client = Client{} // The client's history has it.
	c.Group = strings.Clone(e.Group)
	c.Topic = strings.Clone(e.Topic)
	c.TransactionalID = strings.Clone(e.TransactionalID)
	c.Member = strings.Clone(CleanText(e.Member, MaxNameBytes))
	c.Reason = strings.Clone(e.Reason)

	c.Topics = nil
	remaining := maxListedEntries
	for _, t := range e.Topics {
		remaining -= 1 + len(t.Partitions)
		if remaining < 0 {
			c.IsPartial = true
			break
		}
		name := strings.Clone(c.cleanResourceName(t.Topic))
		c.Topics = append(c.Topics, TopicPartitions{name, slices.Sorted(slices.Values(t.Partitions))})
	}
	slices.SortFunc(c.Topics, func(a, b TopicPartitions) int { return strings.Compare(a.Topic, b.Topic) })
	return c
}

// size returns an upper estimate of the bytes that a stored event retains.
func (e *Event) size() int {
	const eventBytes, topicEntryBytes = 720, 64 // eventBytes includes the entry in clientHistory.mergeable.
	size := eventBytes + len(e.Group) + len(e.Member) + len(e.TransactionalID) + len(e.Topic) + len(e.Reason)
	for _, t := range e.Topics {
		size += topicEntryBytes + len(t.Topic) + 8*len(t.Partitions)
	}
	return size
}
