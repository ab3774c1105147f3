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

	"minikafka/schemaregistry/format/internal/base"
)

const (
	// maxNesting limits brackets in .proto files and messages in records. 100 is the limit of the
	// C++ and Java runtimes.
	maxNesting      = 100
	maxVisibleFiles = 2000
	// maxLinkWork bounds the steps of the libraries that are not linear in the size of a schema.
	maxLinkWork = 100_000_000
)

// limits accounts for a schema and its imports before the libraries see them.
type limits struct {
	tokens       int
	nameBytes    int
	linkWork     int64
	declarations int
	// maxExtensionRanges is the most ranges of any message. Each extension is compared with all.
	maxExtensionRanges int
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
		if l.tokens++; l.tokens > base.MaxTokens {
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
	return b == '_' || b >= '0' && b <= '9' || b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z'
}

// checkSerialized bounds the depth and the memory of a serialized descriptor.
func (l *limits) checkSerialized(data []byte, message protoreflect.MessageDescriptor, types *dynamicpb.Types) error {
	m := measurer{budget: &l.descriptors, types: types, memoryOnly: true}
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
		members := 0
		switch element := element.(type) {
		case *descriptorpb.DescriptorProto:
			members = len(element.Field) + len(element.OneofDecl) + len(element.NestedType) +
				len(element.ReservedRange) + len(element.ReservedName) + len(element.ExtensionRange)
			l.maxExtensionRanges = max(l.maxExtensionRanges, len(element.ExtensionRange))
		case *descriptorpb.EnumDescriptorProto:
			members = (len(element.Value) + len(element.ReservedRange) + len(element.ReservedName)) / 4
		case *descriptorpb.FieldDescriptorProto:
			lookups += min(len(element.GetTypeName()), 1)
			extensions += min(len(element.GetExtendee()), 1)
		case *descriptorpb.MethodDescriptorProto:
			lookups += 2
		}
		l.linkWork += int64(members) * int64(members)
		return nil
	})
	if err != nil {
		return err
	}
	// An extension range statement with options is expanded to a copy for each range.
	optionBytes := 0
	eachOptions(file.ProtoReflect(), func(options protoreflect.Message) {
		list := options.Get(options.Descriptor().Fields().ByName("uninterpreted_option")).List()
		for i := range list.Len() {
			option := list.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption)
			lookups += len(option.GetName()) + strings.Count(option.GetAggregateValue(), "[")
			optionBytes += len(option.GetAggregateValue()) + len(option.GetStringValue())
		}
		l.linkWork += int64(list.Len()) * int64(list.Len())
	})
	l.linkWork += int64(lookups+extensions)*int64(lookupWork) + 20*int64(extensions)*int64(l.maxExtensionRanges)
	if l.linkWork > maxLinkWork || l.nameBytes > 8<<20 || optionBytes > 8<<20 {
		return base.TooLargef("it has too many declarations or imports; split large messages and files")
	}
	return nil
}
