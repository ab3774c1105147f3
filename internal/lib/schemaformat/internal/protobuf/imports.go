package protobuf

import (
	"embed"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/gofeaturespb"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/apipb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/sourcecontextpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/typepb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// include holds the other files that clients import without registering them. See its README.
//
//go:embed include/confluent include/google
var include embed.FS

func embeddedFile(path string) (string, bool) {
	text, err := include.ReadFile("include/" + path)
	return string(text), err == nil
}

// IsBuiltIn reports whether a schema can import path without a reference.
func IsBuiltIn(path string) bool {
	_, isEmbedded := embeddedFile(path)
	return isEmbedded || wellKnownFile(path) != nil
}

// wellKnownFile returns a file that the Protobuf runtime provides, or nil.
func wellKnownFile(path string) protoreflect.FileDescriptor {
	for _, file := range []protoreflect.FileDescriptor{
		anypb.File_google_protobuf_any_proto,
		apipb.File_google_protobuf_api_proto,
		descriptorpb.File_google_protobuf_descriptor_proto,
		durationpb.File_google_protobuf_duration_proto,
		emptypb.File_google_protobuf_empty_proto,
		fieldmaskpb.File_google_protobuf_field_mask_proto,
		gofeaturespb.File_google_protobuf_go_features_proto,
		sourcecontextpb.File_google_protobuf_source_context_proto,
		structpb.File_google_protobuf_struct_proto,
		timestamppb.File_google_protobuf_timestamp_proto,
		typepb.File_google_protobuf_type_proto,
		wrapperspb.File_google_protobuf_wrappers_proto,
	} {
		if file.Path() == path {
			return file
		}
	}
	return nil
}
