mod buildkit;

use super::*;

#[test]
fn images_are_found_and_stages_are_not_taken_for_them() {
    let dockerfile = "# syntax=docker/dockerfile:1\nARG BASE=rust V=\"1\"\nARG SLIM\n\
        from --platform=linux/amd64 \\\n  $BASE:${V}-${SLIM:-full} as Build\nARG BASE=late\nFROM build\n\
        # FROM comment\nFROM scratch\nCOPY --from=build /a /a\nCOPY --from=0 /a /a\nCOPY a b\n\
        COPY --link --from=tools:2 /t /t\nFROM ${BASE}\nFROM tools:2\n";
    let args = BTreeMap::from([("V".to_owned(), "2".to_owned())]);
    assert_eq!(
        Dockerfile(dockerfile.to_owned()).images(&args),
        ["docker/dockerfile:1", "rust:2-full", "tools:2", "rust"]
    );
}

#[test]
fn mounts_and_platforms_are_found_in_a_file_that_windows_saved() {
    let text = "\u{feff}ARG TARGETARCH\r\nFROM x:${TARGETARCH} AS build-amd64\r\nFROM build-$TARGETARCH\r\n\
        RUN --mount=type=cache,target=/c \\ \r\n# why\r\n  --mount=from=tools:2,target=/t --mount=from=build-amd64 make";
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(text.len() as u64);
    tar.append_data(&mut header, "ci/File", text.as_bytes()).unwrap();
    let file = Dockerfile::in_tar(io::Cursor::new(tar.into_inner().unwrap()), "./ci/File").unwrap().unwrap();
    let found = file.images(&BTreeMap::new());
    assert_eq!(found, ["x:${TARGETARCH}", "tools:2"]);
    assert!(["x:amd64", "x:arm64"].contains(&&*on_this_platform(&found[0])));
}

#[test]
fn a_base_for_a_fixed_platform_is_pinned_under_its_own_name() {
    let text = "ARG P=linux/aarch64/v8\nFROM --platform=$BUILDPLATFORM x AS a\nFROM --platform=$P x\n\
        FROM --platform=$P a\nFROM --platform=$TARGETOS/s390x y\nFROM --platform=linux/$TARGETARCH z";
    let file = Dockerfile(text.to_owned());
    assert_eq!(file.bases(&BTreeMap::new()), ["x", "x#arm64", "y", "y#s390x", "z"]);
    let names = BTreeMap::from([("x#arm64".to_owned(), "x@new".to_owned())]);
    assert_eq!(file.with_images(&BTreeMap::new(), &names).0, text.replace("$P x", "$P x@new"));
}

#[test]
fn a_comment_may_be_in_an_old_code_page() {
    let file = Dockerfile::decode(b"# caf\xe9\r\nFROM \\\r\n x\r\n");
    assert_eq!(file.0, "# caf\u{fffd}\nFROM \\\n x\n");
}

#[test]
fn a_here_document_has_no_instructions() {
    let text =
        "# escape=`\nFROM `\n x\nRUN python3 <<-'END'\n\tfrom os import path\n\tEND\nRUN echo $((1 <<2))\nFROM y";
    assert_eq!(Dockerfile(text.to_owned()).images(&BTreeMap::new()), ["x", "y"]);
}

#[test]
fn images_get_other_names_in_place() {
    let text = "ARG B=tools\nFROM $B AS a\nCOPY --from=tools tools tools\nRUN --mount=from=tools,target=/t tools\n";
    let names = BTreeMap::from([("tools".to_owned(), "new".to_owned())]);
    assert_eq!(
        Dockerfile(text.to_owned()).with_images(&BTreeMap::new(), &names).0,
        "ARG B=tools\nFROM new AS a\nCOPY --from=new tools tools\nRUN --mount=from=new,target=/t tools\n"
    );
}

#[test]
fn only_what_reads_the_top_of_the_context_is_moved() {
    for (before, after) in [
        ("COPY --chown=1 . \\\n src ./* .", "COPY --chown=1 D/. \\\n src D/./* ."),
        ("ARG A=./\nARG A\nADD $A /a", "ARG A=./\nARG A\nADD D/$A /a"),
        ("COPY .. src/../* a/../b /x", "COPY D/ D/* a/../b /x"),
        (r#"COPY ["a b", ".", "."]"#, r#"COPY ["a b", "D/.", "."]"#),
        ("RUN --mount=target=/s --mount=src=.,dst=/t x", "RUN --mount=source=D,target=/s --mount=src=D/.,dst=/t x"),
        ("COPY --from=a . .\nADD https://a/?b $URL /\nRUN --mount=type=cache,target=/c --mount=from=a,target=/a x", ""),
    ] {
        let moved = Dockerfile(before.to_owned()).with_top_in(&BTreeMap::new(), "D");
        assert_eq!(moved.0, if after.is_empty() { before } else { after });
    }
}

#[test]
fn names_are_expanded_as_buildkit_does() {
    let doubling = format!("ARG A=xxxxxxxx\n{}FROM x", "ARG A=$A$A\n".repeat(60));
    for (text, expected) in [
        ("ARG V=1\nFROM base${V:+-slim}${W:+-no}", "base-slim"),
        ("ARG R=reg.example\nFROM ${R:+$R/}debian", "reg.example/debian"),
        ("ARG A=b\nFROM ${B:-${A}}:${A:?needed}", "b:b"),
        ("ARG R\nARG E=\nFROM ${R-docker.io}/debian${E-no}${E+:1}", "docker.io/debian:1"),
        ("FROM x AS node-deps\nFROM node${TARGETVARIANT:+-v}:22", "x node:22"),
        ("FROM x\nRUN echo \"a <<EOF b\"\nFROM tools\nRUN <<EOF\nfrom y\nEOF", "x tools"),
        (&doubling, "x"),
    ] {
        let images = Dockerfile(text.to_owned()).images(&BTreeMap::new());
        assert_eq!(images.iter().map(|image| on_this_platform(image)).collect::<Vec<_>>().join(" "), expected);
    }
}

fn is_certain(text: &str, args: &[(&str, &str)]) -> bool {
    let args = args.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    !Dockerfile(text.to_owned()).bases(&args).iter().any(|name| PlatformBase::is_unknown_name(name))
}

#[test]
fn common_forms_are_certain() {
    for (text, image) in [
        ("ARG VERSION=1.2.3\nFROM base:${VERSION%.*}", "base:1.2"),
        ("ARG V=3.12.1\nARG MINOR=${V%.*}\nFROM python:${MINOR}-slim", "python:3.12-slim"),
        ("ARG V=v1.2.3\nFROM base:${V#v}-${V%%.*}-${V##*.}-${V//./_}", "base:1.2.3-v1-3-v1_2_3"),
        ("FROM base:${TARGETARCH/amd64/x86_64}", "base:${TARGETARCH/amd64/x86_64}"),
        ("# syntax=docker.io/docker/dockerfile:1@sha256:0\nFROM ba\\\nse\nRUN <<EOF\nFROM y\nEOF", "base"),
        ("FROM x AS on-amd64\nFROM x AS on-arm64\nFROM on-$TARGETARCH\nONBUILD COPY . .", "x"),
        ("FROM x\nCOPY --from=later a b\nFROM x AS later", "x"),
    ] {
        assert!(is_certain(text, &[]), "{text}");
        assert_eq!(Dockerfile(text.to_owned()).images(&Args::new()).last().unwrap(), image);
    }
}

#[test]
fn what_is_not_understood_is_uncertain() {
    let slow = format!("ARG A={}\nFROM x:${{A//{}b/}}", "a".repeat(500), "*a".repeat(100));
    for text in [
        "# syntax=example.org/frontend\nFROM x",
        "#!/bin/build\n# syntax = docker/dockerfile:5000/other\nFROM x",
        "// syntax=example.org/frontend",
        "FROM x\nINCLUDE y",
        "FROM x\nCOPY --image=y a b",
        "FROM x\nONBUILD RUN --mount=from=y,target=/y z",
        "ARG A=B\nFROM x:${A,,}",
        "FROM x:$TARGETSTAGE",
        "ARG HTTP_PROXY\nFROM ${HTTP_PROXY:+mirror/}x",
        "FROM x AS on-arm64\nFROM on-$TARGETARCH",
        "ARG A=a-$TARGETARCH\nFROM x:${A%64}",
        "ARG A=${BUILDARCH:+}\nFROM x:t${A:+-unused}\nFROM x:t",
        // Older versions use `x:latest`.
        "ARG A=1.2\nARG B=${A%.*}\nFROM x:${B:-latest}",
        "ARG A=1\nARG A\nFROM x:${A:-latest}",
        &slow,
    ] {
        assert!(!is_certain(text, &[]), "{text}");
    }
    assert!(!is_certain("FROM x", &[("BUILDKIT_SYNTAX", "example.org/frontend")]));
}
