//! Maven and Gradle projects.

use super::{Prefetch, Project, Recipe, version_numbers};

/// The Java releases with long-term support, for which the official images exist.
const RELEASES: [u32; 5] = [8, 11, 17, 21, 25];

/// Nearly all plugins run on this release, and it still compiles for Java 7.
const DEFAULT_RELEASE: u32 = 17;

/// The settings of `pom.xml` that name a Java release.
const MAVEN_RELEASE_TAGS: [&str; 7] = [
    "<maven.compiler.release>",
    "<maven.compiler.target>",
    "<maven.compiler.source>",
    "<java.version>",
    "<javaVersion>",
    "<release>",
    "<target>",
];

/// Surefire downloads the provider for the project's test framework only if it finds a test class.
const MAVEN_STUBS: &str = r#"find . -name pom.xml | while read -r pom; do
  mkdir -p "${pom%/*}/src/test/java"
  echo 'public class StubTest {}' >"${pom%/*}/src/test/java/StubTest.java"
done"#;

/// Maven marks each artifact that was installed rather than downloaded with this file. A plugin can install the
/// project's artifacts in any phase, and those were built from stubs.
const FORGET_INSTALLED: &str =
    r#"find ~/.m2 -name maven-metadata-local.xml | while read -r file; do rm -rf "${file%/*}"; done"#;

const GRADLE_TASK: &str = r#"cat >prefetch.gradle <<'END'
allprojects {
  tasks.register("prefetch") {
    doLast {
      project.configurations.findAll { it.canBeResolved }*.incoming*.artifactView { lenient = true }*.files*.files
    }
  }
}
END"#;

pub(super) fn maven(project: &Project) -> Recipe {
    let pom = project.text_for_guess("pom.xml");
    let wanted = MAVEN_RELEASE_TAGS.iter().filter_map(|tag| release_after(&pom, tag)).max();
    let release = pinned_release(project).unwrap_or_else(|| release_for(wanted));
    // The official image's MAVEN_CONFIG names a directory, but the wrapper takes the variable for arguments.
    let program = wrapper(project, "mvnw").map_or_else(|| "mvn".to_owned(), |it| format!("MAVEN_CONFIG= {it}"));
    let mvn = format!("{program} --batch-mode");
    Recipe {
        image: format!("maven:3-eclipse-temurin-{release}"),
        prefetch: Some(Prefetch {
            files: vec!["**/pom.xml".to_owned(), project.pattern("{mvnw,.mvn}")],
            commands: vec![
                MAVEN_STUBS.to_owned(),
                format!("{mvn} clean verify || {mvn} --fail-never dependency:go-offline || true"),
                FORGET_INSTALLED.to_owned(),
            ],
        }),
        // Without `--update-snapshots`, Maven trusts its cached snapshots, version lists and failures for a day.
        test: vec![format!("{mvn} --update-snapshots clean verify")],
        junit_files: Some("**/target/*-reports/TEST-*.xml"),
        covers_subdirs: pom.contains("<module>"),
        names_index: pom.contains("<repositories>") || project.has(".mvn/settings.xml"),
        ..Recipe::default()
    }
}

pub(super) fn gradle(project: &Project) -> Recipe {
    let scripts = [project.files_with_extension("gradle"), project.files_with_extension("kts")].concat();
    let scripts = scripts.into_iter().map(|path| project.text_for_guess(path)).collect::<Vec<_>>().join("\n");
    let release = pinned_release(project).unwrap_or_else(|| gradle_release(project, &scripts));
    let gradle = format!("{} --no-daemon", wrapper(project, "gradlew").unwrap_or_else(|| "gradle".to_owned()));
    let options = "--no-build-cache -Dorg.gradle.configuration-cache=false --init-script prefetch.gradle";
    Recipe {
        image: format!("gradle:jdk{release}"),
        prefetch: Some(Prefetch {
            files: vec![
                project.pattern("**/{*.gradle,*.gradle.kts,*.lockfile,gradle.properties}"),
                project.pattern("{gradlew,gradle,buildSrc,build-logic}"),
            ],
            commands: vec![GRADLE_TASK.to_owned(), format!("{gradle} {options} prefetch")],
        }),
        // Without `--refresh-dependencies`, Gradle trusts its cached snapshots and version lists for a day. The flag
        // compares checksums, and downloads only what differs.
        test: vec![format!("{gradle} --refresh-dependencies build")],
        junit_files: Some("**/build/test-results/**/TEST-*.xml"),
        no_tests: scripts.contains("com.android.").then_some("an Android build needs an image with the Android SDK"),
        covers_subdirs: true,
        names_index: scripts.contains("maven {") || scripts.contains("maven("),
        ..Recipe::default()
    }
}

/// The command that starts the project's wrapper script. A commit from Windows leaves the script without its mode.
fn wrapper(project: &Project, name: &str) -> Option<String> {
    let start = if project.is_executable(name) { "./" } else { "bash " };
    project.has(name).then(|| format!("{start}{name}"))
}

/// A toolchain needs exactly its release, and an old Gradle does not start on a newer Java.
fn gradle_release(project: &Project, scripts: &str) -> u32 {
    let toolchain = ["JavaLanguageVersion.of(", "jvmToolchain("].iter().find_map(|it| release_after(scripts, it));
    let properties = project.text_for_guess("gradle/wrapper/gradle-wrapper.properties");
    let version = version_numbers(properties.split_once("/gradle-").unwrap_or_default().1);
    let oldest = match version[..] {
        [..=4, ..] => return RELEASES[0],
        [5 | 6, ..] | [7, ..=2, ..] => return RELEASES[1],
        [7 | 8, ..] => RELEASES[0],
        _ => DEFAULT_RELEASE,
    };
    let wanted = ["JavaVersion.VERSION_", "sourceCompatibility"].iter().find_map(|it| release_after(scripts, it));
    toolchain.map_or_else(|| release_for(wanted), |release| supported(release.max(oldest)))
}

/// The release that `.java-version` or `.sdkmanrc` names.
fn pinned_release(project: &Project) -> Option<u32> {
    // jenv's names can begin with a vendor and a word size, as in `temurin64-21.0.1`.
    let name = project.text_for_guess(".java-version");
    let of_jenv = release_after(&name, "64-").or_else(|| release_after(&name, ""));
    of_jenv.or_else(|| release_after(&project.text_for_guess(".sdkmanrc"), "java=")).map(supported)
}

/// The release in the rest of the line after `start`. Java 8 is also called 1.8.
fn release_after(text: &str, start: &str) -> Option<u32> {
    let value = text.split_once(start)?.1.split(['<', ')', '\n']).next()?.replace('_', ".");
    match version_numbers(&value)[..] {
        [1, release, ..] | [release, ..] => Some(release),
        [] => None,
    }
}

/// A release that compiles for the wanted one.
fn release_for(wanted: Option<u32>) -> u32 {
    match wanted {
        Some(..=6) => RELEASES[0],
        _ => supported(wanted.unwrap_or_default().max(DEFAULT_RELEASE)),
    }
}

fn supported(release: u32) -> u32 {
    RELEASES.into_iter().find(|supported| *supported >= release).unwrap_or(release)
}
