package schemaregistry

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// A subject outside the default context is named ":.context:name". Each context has its own IDs. In this
// package, a context's name includes the dot, and the default context is "".

const (
	// globalScope stands for the whole registry where a config or a mode has a subject.
	globalScope = ""
	// anyContext starts a subject prefix that matches subjects of all contexts.
	anyContext      = ":*:"
	maxSubjectBytes = 1024
)

// splitSubject returns the context of a subject and its name within that context.
func splitSubject(subject string) (context, name string) {
	if !strings.HasPrefix(subject, ":.") {
		return "", subject
	}
	context, name, _ = strings.Cut(subject[1:], ":")
	if context == "." {
		context = ""
	}
	return context, name
}

func contextOf(subject string) string {
	context, _ := splitSubject(subject)
	return context
}

// joinSubject reverses splitSubject. With an empty name, it returns the scope of the context's config.
func joinSubject(context, name string) string {
	if context == "" {
		return name
	}
	return ":" + context + ":" + name
}

// qualify returns the canonical name of a subject that is relative to context unless it names its own.
func qualify(context, subject string) string {
	if strings.HasPrefix(subject, ":.") {
		context, subject = splitSubject(subject)
	}
	return joinSubject(context, subject)
}

// isSubject reports whether a scope is one subject, as opposed to a context or the whole registry.
func isSubject(scope string) bool {
	_, name := splitSubject(scope)
	return name != ""
}

// isInScope reports whether the config and the mode of scope can apply to subject.
func isInScope(subject, scope string) bool {
	return scope == globalScope || scope == subject || scope == joinSubject(contextOf(subject), "")
}

// enclosingScopes returns the scopes whose config and mode apply to scope, the most specific first. The
// list may repeat a scope.
func enclosingScopes(scope string) [3]string {
	return [...]string{scope, joinSubject(contextOf(scope), ""), globalScope}
}

// hasSubjectPrefix reports whether subject matches the parameter subjectPrefix.
func hasSubjectPrefix(subject, prefix string) bool {
	context, name := splitSubject(subject)
	if rest, ok := strings.CutPrefix(prefix, anyContext); ok || prefix == "" {
		return strings.HasPrefix(name, rest)
	}
	wantContext, wantName := splitSubject(prefix)
	return context == wantContext && strings.HasPrefix(name, wantName)
}

// validateScope returns an error unless a subject or a context may be stored under this canonical name.
func validateScope(scope string) error {
	context, name := splitSubject(scope)
	isInvalidInContext := func(r rune) bool {
		isNameCharacter := unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("._-", r)
		return r > unicode.MaxASCII || !isNameCharacter
	}
	var problem string
	switch {
	case len(scope) > maxSubjectBytes:
		return newError(codeInvalidSubject, "The subject has %d bytes; the limit is %d.", len(scope), maxSubjectBytes)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		problem = "it contains a control character or invalid UTF-8"
	case strings.ContainsFunc(context, isInvalidInContext):
		problem = "a context consists of letters, digits, '.', '_' and '-'"
	case name == "__GLOBAL", name == "__EMPTY", context == ".__GLOBAL",
		strings.HasPrefix(name, anyContext), strings.HasPrefix(name, ":."):
		problem = "the name is reserved"
	default:
		return nil
	}
	return newError(codeInvalidSubject, "The specified subject %q is not valid: %s.", scope, problem)
}
