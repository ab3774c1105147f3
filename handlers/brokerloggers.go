package handlers

import (
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/loggers"
)

// This file implements the BROKER_LOGGER config resource (KIP-412). Levels apply to one node and
// are not persisted.

// describeLoggers returns one entry per logger with its level. name must be this node's ID.
func (h *Handlers) describeLoggers(name string) ([]config.Entry, error) {
	if name == "" {
		return nil, invalidRequest("Broker id must not be empty")
	}

	id, err := parseBrokerID(name)
	if err != nil {
		return nil, err
	}
	if id != h.NodeID {
		return nil, invalidRequest(fmt.Sprintf("Unexpected broker id, expected %d but received %s", h.NodeID, name))
	}

	var entries []config.Entry
	for _, logger := range h.Loggers.Names() {
		level := loggers.LevelName(h.Loggers.Level(logger))
		none := ""
		entries = append(entries, config.Entry{
			Name:   logger,
			Value:  &level,
			Source: config.BrokerLoggerSource,
			Doc:    &none,
		})
	}
	return entries, nil
}

// alterLoggers applies all changes, or none if one is invalid.
func (h *Handlers) alterLoggers(caller *Request, a configAlteration, validateOnly bool) error {
	id, err := strconv.ParseInt(a.name, 10, 32)
	if err != nil {
		return invalidRequest("Node id must be an integer, but it is: " + a.name)
	}
	if int32(id) != h.NodeID {
		return invalidRequest(fmt.Sprintf("Unexpected node id. Expected %d, but received %s", h.NodeID, a.name))
	}

	for _, c := range a.changes {
		if err := h.validateLoggerChange(c); err != nil {
			return err
		}
	}

	if validateOnly {
		return nil
	}

	// Log first, because the new levels may disable this line.
	for _, c := range a.changes {
		level := "inherited"
		if c.op == kmsg.IncrementalAlterConfigOpSet {
			level = *c.value
		}
		h.Logger.Info("changing log level", "name", c.key, "to", level, "principal", caller.Principal)
	}

	for _, c := range a.changes {
		if c.op == kmsg.IncrementalAlterConfigOpDelete {
			h.Loggers.UnsetLevel(c.key)
		} else if level, ok := loggers.ParseLevel(*c.value); ok {
			h.Loggers.SetLevel(c.key, level)
		}
	}
	return nil
}

// validateLoggerChange allows setting an existing logger to a valid level, and deleting the level
// of any logger but the root.
func (h *Handlers) validateLoggerChange(c configChange) error {
	switch c.op {
	case kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete:
	case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
		return invalidRequest(c.op.String() + " operation is not allowed for the BROKER_LOGGER resource")
	default:
		return invalidRequest("Unknown operation type " + strconv.Itoa(int(c.op)) +
			" is not allowed for the BROKER_LOGGER resource")
	}

	if !h.Loggers.Exists(c.key) {
		return &apiError{Code: kerr.InvalidConfig, Text: "Logger " + c.key + " does not exist!"}
	}
	if c.op == kmsg.IncrementalAlterConfigOpDelete {
		if c.key == loggers.Root {
			return invalidRequest("Removing the log level of the " + loggers.Root + " logger is not allowed")
		}
		return nil
	}
	if _, ok := loggers.ParseLevel(*c.value); !ok {
		return &apiError{Code: kerr.InvalidConfig, Text: "Cannot set the log level of " + c.key + " to " + *c.value +
			" as it is not a supported log level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"}
	}
	return nil
}
