package main

import (
	"context"
	"reflect"

	"github.com/moby/buildkit/client/llb/sourceresolver"
	"github.com/moby/buildkit/frontend/dockerfile/dockerfile2llb"
	"github.com/opencontainers/go-digest"
	specs "github.com/opencontainers/image-spec/specs-go/v1"
)

func (r *recorder) ResolveImageConfig(_ context.Context, reference string, options sourceresolver.Opt) (string, digest.Digest, []byte, error) {
	return reference, "", r.config(reference, platformOf(options)), nil
}

func convert(text []byte, args map[string]string, platform specs.Platform, registry *recorder) error {
	options := dockerfile2llb.ConvertOpt{TargetPlatform: &platform, MetaResolver: registry}
	options.BuildArgs = args
	return lastOf(dockerfile2llb.Dockerfile2LLB(context.Background(), text, options))
}

// The number of results differs between versions.
func lastOf(results ...any) error {
	err, _ := results[len(results)-1].(error)
	return err
}

// The field has moved between versions.
func platformOf(options sourceresolver.Opt) *specs.Platform {
	fields := reflect.ValueOf(options)
	if !fields.FieldByName("Platform").IsValid() {
		fields = fields.FieldByName("ImageOpt").Elem()
	}
	return fields.FieldByName("Platform").Interface().(*specs.Platform)
}
