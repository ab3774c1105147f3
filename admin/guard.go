package admin

import (
	"fmt"
	"slices"
	"strings"
)

// This file is the guard that the CLI, apply and the console share (docs/design/security.md). A change states its
// Effects from the cluster's state before it is made. State that cannot be read counts as an effect.

// EffectKind classifies what a change destroys or opens up.
type EffectKind string

const (
	// Deletion is the purpose of a change, such as the records of a deleted topic. It is shown but never refused.
	Deletion EffectKind = "deletion"
	// DataLoss is a side effect that loses records or their durability, such as a shorter retention.
	DataLoss EffectKind = "dataLoss"
	// WiderAccess is a side effect that grants access, such as a dropped denial.
	WiderAccess EffectKind = "widerAccess"
	// Disruption is a side effect that loses nothing but can mislead consumers, such as repeated records.
	Disruption EffectKind = "disruption"
)

// Flag returns the name of the command-line flag that accepts effects of the kind.
func (k EffectKind) Flag() string {
	switch k {
	case DataLoss:
		return "allow-data-loss"
	case WiderAccess:
		return "allow-wider-access"
	case Deletion, Disruption:
	}
	return "yes"
}

// Effect is one thing that a change destroys or opens up.
type Effect struct {
	Kind EffectKind `json:"kind"`
	// Message is a clause that names the resource and the amount, without a final period.
	Message string `json:"message"`
}

// Effects lists what a change destroys or opens up. It is empty if the change is harmless.
type Effects []Effect

// Effectf returns one effect with a formatted message.
func Effectf(kind EffectKind, format string, args ...any) Effects {
	return Effects{{kind, fmt.Sprintf(format, args...)}}
}

// Consent holds the kinds of side effects that a user has accepted.
type Consent struct{ DataLoss, WiderAccess, Disruption bool }

// Accepts reports whether a change with an effect of the kind may be made.
func (c Consent) Accepts(kind EffectKind) bool {
	switch kind {
	case DataLoss:
		return c.DataLoss
	case WiderAccess:
		return c.WiderAccess
	case Disruption: // It is the lesser harm to records.
		return c.Disruption || c.DataLoss
	case Deletion:
		return true
	}
	return false
}

// Check returns a *RefusedError if consent does not accept all effects.
func (e Effects) Check(consent Consent) error {
	refused := slices.DeleteFunc(slices.Clone(e), func(effect Effect) bool { return consent.Accepts(effect.Kind) })
	if len(refused) == 0 {
		return nil
	}
	return &RefusedError{refused}
}

// RefusedError reports the side effects that prevent a change. It wraps ErrRejected.
type RefusedError struct{ Effects Effects }

func (e *RefusedError) Error() string {
	lines := make([]string, len(e.Effects))
	for i, effect := range e.Effects {
		lines[i] = effect.Message + "; this requires --" + effect.Kind.Flag()
	}
	return strings.Join(lines, "\n")
}

func (e *RefusedError) Unwrap() error { return ErrRejected }
