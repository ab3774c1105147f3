package server

import (
	"log/slog"
	"regexp"
	"strings"

	"minikafka/config"
)

// A node advises flags, but a Compose file or a pod configures a container with variables. This file
// translates the advice in the errors and log lines of a start.

var overrideAdvice = regexp.MustCompile(`--override ([a-z][a-z0-9._-]*)=`)

// variableOf returns the variable that sets a broker config.
func variableOf(name string) string {
	return "KAFKA_" + strings.ToUpper(strings.NewReplacer(".", "_", "_", "__", "-", "___").Replace(name))
}

// adviseVariables replaces the flags that text advises with variables, if s runs in a container. It
// matches whole phrases, so that an error about a flag that the user has given keeps its name.
func (s *serverFlags) adviseVariables(text string) string {
	if !s.inContainer || !strings.Contains(text, "--") {
		return text
	}
	phrases := []string{
		"another --data-dir", "another KAFKA_LOG_DIRS",
		"its own --data-dir", "its own KAFKA_LOG_DIRS",
		"with --standalone", "with STORAGE_FORMAT_ARGS=--standalone",
		"without --standalone", "without --standalone in STORAGE_FORMAT_ARGS",
		"--standalone and --initial-controllers:", "--standalone and --initial-controllers in STORAGE_FORMAT_ARGS:",
		"--add-scram @FILE, where FILE has lines such as SCRAM-SHA-512=[name=admin,password=...]",
		"KAFKA_CLIENT_USERS=NAME and KAFKA_CLIENT_PASSWORDS=PASSWORD",
		"the same --config", "the same variables and config file",
		"the same --user or --config", "the same command, variables and config file",
	}
	// A variable has no effect beside the flag.
	if s.listen == "" {
		phrases = append(phrases,
			"--listen localhost:9192, or --listen localhost:0 for any free port", "KAFKA_LISTENERS=PLAINTEXT://:9192")
	}
	if s.http == "" {
		phrases = append(phrases, "address with --http", "address with "+variableOf(config.HTTPListeners.Name()))
	}
	return overrideAdvice.ReplaceAllStringFunc(strings.NewReplacer(phrases...).Replace(text), func(flag string) string {
		return variableOf(overrideAdvice.FindStringSubmatch(flag)[1]) + "="
	})
}

// adviseVariablesInLog is adviseVariables for the message and the error of a log line.
func (s *serverFlags) adviseVariablesInLog(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.MessageKey {
		return slog.String(a.Key, s.adviseVariables(a.Value.String()))
	}
	if a.Key != "error" {
		return a
	}
	if err, ok := a.Value.Any().(error); ok {
		return slog.Any(a.Key, s.adviseVariablesInError(err))
	}
	return a
}

// adviseVariablesInError is adviseVariables for an error, which may be nil.
func (s *serverFlags) adviseVariablesInError(err error) error {
	if err == nil || !s.inContainer {
		return err
	}
	return &rewordedError{err, s.adviseVariables(err.Error())}
}

// rewordedError wraps an error and replaces its text.
type rewordedError struct {
	cause error
	text  string
}

func (e *rewordedError) Error() string { return e.text }

func (e *rewordedError) Unwrap() error { return e.cause }
