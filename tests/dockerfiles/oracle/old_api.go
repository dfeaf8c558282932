package main

import (
	"context"

	"github.com/moby/buildkit/client/llb"
	"github.com/moby/buildkit/frontend/dockerfile/dockerfile2llb"
	"github.com/opencontainers/go-digest"
	specs "github.com/opencontainers/image-spec/specs-go/v1"
)

func (r *recorder) ResolveImageConfig(_ context.Context, reference string, options llb.ResolveImageConfigOpt) (digest.Digest, []byte, error) {
	return "", r.config(reference, options.Platform), nil
}

func convert(text []byte, args map[string]string, platform specs.Platform, registry *recorder) error {
	options := dockerfile2llb.ConvertOpt{BuildArgs: args, TargetPlatform: &platform, MetaResolver: registry}
	_, _, err := dockerfile2llb.Dockerfile2LLB(context.Background(), text, options)
	return err
}
