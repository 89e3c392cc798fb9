package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/protoutil"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

// protoRoot is where imports of .proto files begin, relative to the checkout.
const protoRoot = "api/rpc"

// protoPackage is the folder of the only proto package.
const protoPackage = "debvisor/v1"

// plugins make Go of descriptors. The first is of the very version of the
// library that the generated code runs with.
func plugins() [][]string {
	return [][]string{
		{"go", "run", "google.golang.org/protobuf/cmd/protoc-gen-go"},
		{"go", "run", "-modfile=e2e/tools/go.mod", "google.golang.org/grpc/cmd/protoc-gen-go-grpc"},
	}
}

// generateProtos compiles the .proto files and makes Go of them: content by
// path relative to root. Compiler and plugins are Go, so that nothing needs to
// be installed.
func generateProtos(root string) (map[string][]byte, error) {
	request, err := compileProtos(root)
	if err != nil {
		return nil, err
	}
	raw, err := proto.Marshal(request)
	if err != nil {
		return nil, err
	}
	out := map[string][]byte{}
	for _, plugin := range plugins() {
		cmd := exec.Command(plugin[0], plugin[1:]...)
		cmd.Dir, cmd.Stdin, cmd.Stderr = root, bytes.NewReader(raw), os.Stderr
		answer, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", strings.Join(plugin, " "), err)
		}
		var response pluginpb.CodeGeneratorResponse
		if err := proto.Unmarshal(answer, &response); err != nil {
			return nil, fmt.Errorf("%s: %w", strings.Join(plugin, " "), err)
		}
		if response.GetError() != "" {
			return nil, fmt.Errorf("%s: %s", strings.Join(plugin, " "), response.GetError())
		}
		for _, f := range response.GetFile() {
			out[filepath.Join(protoRoot, f.GetName())] = []byte(f.GetContent())
		}
	}
	return out, nil
}

// compileProtos is what protoc would hand to a plugin.
func compileProtos(root string) (*pluginpb.CodeGeneratorRequest, error) {
	entries, err := filepath.Glob(filepath.Join(root, protoRoot, protoPackage, "*.proto"))
	if err != nil || len(entries) == 0 {
		return nil, fmt.Errorf("no .proto files in %s: %w", protoPackage, err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, protoPackage+"/"+filepath.Base(e))
	}
	compiler := protocompile.Compiler{
		Resolver:       protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{filepath.Join(root, protoRoot)}}),
		SourceInfoMode: protocompile.SourceInfoStandard,
	}
	files, err := compiler.Compile(context.Background(), names...)
	if err != nil {
		return nil, err
	}
	request := &pluginpb.CodeGeneratorRequest{FileToGenerate: names, Parameter: proto.String("paths=source_relative"),
		CompilerVersion: &pluginpb.Version{Major: proto.Int32(0), Minor: proto.Int32(0), Patch: proto.Int32(0)}}
	for _, f := range files {
		request.ProtoFile = withImports(request.ProtoFile, f)
	}
	return request, nil
}

// withImports appends a file after what it imports, each once.
func withImports(all []*descriptorpb.FileDescriptorProto, f protoreflect.FileDescriptor) []*descriptorpb.FileDescriptorProto {
	if slices.ContainsFunc(all, func(have *descriptorpb.FileDescriptorProto) bool { return have.GetName() == f.Path() }) {
		return all
	}
	imports := f.Imports()
	for i := range imports.Len() {
		all = withImports(all, imports.Get(i).FileDescriptor)
	}
	return append(all, protoutil.ProtoFromFileDescriptor(f))
}

// checkProtos compares the files with those below out, or writes them; out is the
// checkout itself when it is empty.
func checkProtos(root, out string, check bool) error {
	files, err := generateProtos(root)
	if err != nil {
		return err
	}
	for name, content := range files {
		path := filepath.Join(cmp.Or(out, root), name)
		if !check {
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				return err
			}
			if err := os.WriteFile(path, content, 0o644); err != nil {
				return err
			}
			continue
		}
		stored, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if !bytes.Equal(stored, content) {
			return fmt.Errorf("%s is not what the .proto files say; run make generate and commit it", path)
		}
	}
	return nil
}
