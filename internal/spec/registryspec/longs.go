package registryspec

import (
	"bytes"
	"slices"
	"strings"
)

// This file tells data with a schema ID from the result of Java's LongSerializer. All numbers from 2^24 to 2^55 look
// framed, and many match a small schema, so no single record can show the difference. Such data has a schema only if
// it matches, and if the schema has the Claim that a Sample of the topic demands:
//
//	The sample has                             The schema needs
//	data that can only be a Long               OwnClaim
//	data of another size with that schema ID   any subject
//	neither                                    SharedClaim

// MayBeLong reports whether data has the form of a Long. header is the value of its schema ID header, or nil.
func MayBeLong(header, data []byte) bool { return header == nil && len(data) == 8 }

// Claim is how strongly a subject suggests that the keys or the values of a topic use its schemas.
type Claim int

// The claims, from the weakest to the strongest.
const (
	// ForeignClaim is that of a subject which is named after another topic, or after the other part of a record.
	ForeignClaim Claim = iota
	// SharedClaim is that of a subject which is named after a record type, or after the source of a mirrored topic.
	SharedClaim
	// OwnClaim is that of the topic's own subject.
	OwnClaim
)

// ClaimOf returns the claim of subject, which has no context, on the data of a result of TopicSubject.
func ClaimOf(subject, topicSubject string) Claim {
	isMirrored := strings.HasSuffix(topicSubject, "."+subject) // MirrorMaker prefixes a topic with its cluster.
	switch {
	case subject == topicSubject:
		return OwnClaim
	case !IsTopicSubject(subject), isMirrored:
		return SharedClaim
	}
	return ForeignClaim
}

// Sample describes some keys, or some values, of a topic. Their order does not matter. The zero value has none.
type Sample struct {
	hasLongs   bool
	usedIDs    map[int]bool // Those of data that cannot be a Long.
	candidates []Framed     // The data that Judge has yet to test.
}

// Add adds a key or a value. header is the value of its schema ID header, or nil.
func (s *Sample) Add(header, data []byte) {
	framed, isFramed, _ := ParseFramed(header, data)
	switch isLong := MayBeLong(header, data); {
	case isLong && isFramed:
		s.candidates = append(s.candidates, Framed{ID: framed.ID, Payload: bytes.Clone(framed.Payload)})
	case isLong:
		isSignExtension := data[0] == 0 || data[0] == 0xff // Text of this size is no number.
		s.hasLongs = s.hasLongs || isSignExtension
	case isFramed:
		if s.usedIDs == nil {
			s.usedIDs = map[int]bool{}
		}
		s.usedIDs[framed.ID] = true
	}
}

// Judge completes s. isLong reports whether the registry lacks the schema of data, or data does not match it.
func (s *Sample) Judge(isLong func(Framed) bool) {
	s.hasLongs, s.candidates = s.hasLongs || slices.ContainsFunc(s.candidates, isLong), nil
}

// Demands returns the weakest claim with which the schema id applies to data that MayBeLong. It follows Judge.
func (s *Sample) Demands(id int) Claim {
	switch {
	case s.hasLongs:
		return OwnClaim
	case s.usedIDs[id]:
		return ForeignClaim
	}
	return SharedClaim
}
