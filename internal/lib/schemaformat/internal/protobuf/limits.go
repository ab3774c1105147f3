package protobuf

import (
	"errors"
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"minikafka/internal/lib/schemaformat/internal/base"
)

const (
	// maxNesting limits brackets in .proto files and messages in records. 100 is the limit of the
	// C++ and Java runtimes.
	maxNesting      = 100
	maxVisibleFiles = 2000
	// maxLinkWork bounds the steps of the libraries that are not linear in the size of a schema.
	maxLinkWork = 100_000_000
	// maxScanWork is the same bound for the input of Encode.
	maxScanWork = 100_000_000
	// maxAnyNesting limits the google.protobuf.Any values around a value in the input of Encode.
	maxAnyNesting = 10
)

// limits accounts for a schema and its imports before the libraries see them.
type limits struct {
	tokens       int
	nameBytes    int
	linkWork     int64
	declarations int
	// maxExtensionRanges is the most ranges of any message. Each extension is compared with all.
	maxExtensionRanges int
	// optionWork is the highest cost of one token of an option, which may scan any message or enum.
	optionWork int
	// descriptors is charged twice for each serialized descriptor.
	descriptors base.DecodeBudget
}

func newLimits() limits { return limits{descriptors: base.NewDecodeBudget(4 << 20)} }

// checkText bounds the tokens of a .proto file, and the recursion that they cause: brackets nest,
// and so do the parts of an option name.
func (l *limits) checkText(text string) error {
	depth, dots := 0, 0
	for text != "" {
		length := tokenLength(text)
		switch text[0] {
		case ' ', '\t', '\r', '\n':
			l.tokens--
		case '{', '[', '<':
			depth, dots = depth+1, 0
		case '}', ']', '>':
			depth = max(depth-1, 0)
		case '.':
			dots++
		case ';', ',', '=', ':':
			dots = 0
		}
		if depth > maxNesting || dots > maxNesting {
			return base.TooDeep(maxNesting)
		}
		if isWordByte(text[0]) && length > base.MaxNameBytes {
			return base.NameTooLong(text[:length])
		}
		l.tokens++
		if l.tokens > base.MaxTokens {
			return base.TooLargef("it has more than %d tokens with its imports", base.MaxTokens)
		}
		text = text[length:]
	}
	return nil
}

// tokenLength returns the length of the comment, string, word or single character that starts text.
func tokenLength(text string) int {
	length := 1
	switch first := text[0]; {
	case strings.HasPrefix(text, "//"):
		line, _, _ := strings.Cut(text, "\n")
		return len(line)
	case strings.HasPrefix(text, "/*"):
		comment, _, _ := strings.Cut(text[2:], "*/")
		length = len(comment) + 4
	case first == '"' || first == '\'':
		for ; length < len(text) && text[length] != first && text[length] != '\n'; length++ {
			if text[length] == '\\' {
				length++
			}
		}
		length++
	case isWordByte(first):
		for length < len(text) && isWordByte(text[length]) {
			length++
		}
	}
	return min(length, len(text))
}

func isWordByte(b byte) bool {
	switch {
	case 'a' <= b && b <= 'z', 'A' <= b && b <= 'Z', '0' <= b && b <= '9':
		return true
	}
	return b == '_'
}

// checkSerialized bounds the depth and the memory of a serialized descriptor.
func (l *limits) checkSerialized(data []byte, message protoreflect.MessageDescriptor, types *dynamicpb.Types) error {
	m := measurer{budget: &l.descriptors, types: types, descriptor: true, scanCost: l.optionWork}
	l.linkWork += 5 * int64(l.declarations) // the caller indexes all files to resolve options
	err := m.skipMessage(data, message, nil, 0)
	if errors.Is(err, base.ErrTooLarge) {
		return base.TooLargef("the descriptor has too many declarations, or nests them too deeply")
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errNotProtobuf, err)
	}
	return nil
}

// checkDescriptor bounds the work of linking and validating an unlinked file. The linker resolves a
// name by searching each enclosing scope in each visible file, and several checks compare all pairs
// of a declaration's members.
func (l *limits) checkDescriptor(file *descriptorpb.FileDescriptorProto, visibleFiles int) error {
	if err := checkNames(file.GetPackage()); err != nil {
		return err
	}
	lookupWork := 0 // in the deepest scope
	lookups, extensions := 0, 0
	err := walk.DescriptorProtos(file, func(name protoreflect.FullName, element proto.Message) error {
		if len(name) > base.MaxNameBytes {
			return base.NameTooLong(string(name))
		}
		l.nameBytes += len(name)
		l.declarations++
		scopes := 2 + strings.Count(string(name), ".")
		lookupWork = max(lookupWork, scopes*(visibleFiles*(4+visibleFiles/16)+len(name)/16))
		members, err := 0, error(nil)
		switch element := element.(type) {
		case *descriptorpb.DescriptorProto:
			members = len(element.Field) + len(element.OneofDecl) + len(element.NestedType) +
				len(element.ReservedRange) + len(element.ReservedName) + len(element.ExtensionRange)
			l.maxExtensionRanges = max(l.maxExtensionRanges, len(element.ExtensionRange))
			l.optionWork = max(l.optionWork, scanWork(element))
		case *descriptorpb.EnumDescriptorProto:
			members = (len(element.Value) + len(element.ReservedRange) + len(element.ReservedName)) / 4
			l.optionWork = max(l.optionWork, len(element.Value)/4)
		case *descriptorpb.FieldDescriptorProto:
			lookups += min(len(element.GetTypeName()), 1)
			extensions += min(len(element.GetExtendee()), 1)
			err = checkNames(element.GetTypeName(), element.GetExtendee())
		case *descriptorpb.MethodDescriptorProto:
			lookups += 2
			err = checkNames(element.GetInputType(), element.GetOutputType())
		}
		l.linkWork += int64(members) * int64(members)
		return err
	})
	if err != nil {
		return err
	}
	l.linkWork += int64(lookups+extensions)*int64(lookupWork) + 20*int64(extensions)*int64(l.maxExtensionRanges)
	if !l.chargeOptions(file, lookupWork) || l.nameBytes > 8<<20 {
		return base.TooLargef("it has too many declarations or imports; split large messages and files")
	}
	return nil
}

// scanWork estimates the cost of setting one field of a message, which clears the rest of its oneof.
func scanWork(message *descriptorpb.DescriptorProto) int {
	work := len(message.GetField()) / 2
	for _, field := range message.GetField() {
		if inOneof(field) {
			work += 2
		}
	}
	return work
}

// checkNames bounds names that may be qualified. The linker processes each prefix of such a name.
func checkNames(names ...string) error {
	for _, name := range names {
		if len(strings.TrimPrefix(name, ".")) > base.MaxNameBytes {
			return base.NameTooLong(name)
		}
	}
	return nil
}

// chargeOptions charges for interpreting the options of a file, and reports whether work remains.
// The options of an extension range statement count once for each range, so the walk itself has to
// stop at the limit.
func (l *limits) chargeOptions(file *descriptorpb.FileDescriptorProto, lookupWork int) bool {
	eachOptions(file.ProtoReflect(), func(options protoreflect.Message) {
		list := options.Get(options.Descriptor().Fields().ByName("uninterpreted_option")).List()
		l.linkWork += int64(list.Len()) * int64(list.Len())
		for i := 0; i < list.Len() && l.linkWork <= maxLinkWork; i++ {
			option := list.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption)
			literal := option.GetAggregateValue() // tokens separated by spaces
			lookups := len(option.GetName()) + strings.Count(literal, "[")
			tokens := len(option.GetName()) + strings.Count(literal, " ")
			l.linkWork += int64(lookups)*int64(lookupWork) + int64(tokens)*int64(l.optionWork) +
				12*int64(proto.Size(option)) // at most 8 MB
		}
	})
	return l.linkWork <= maxLinkWork
}
