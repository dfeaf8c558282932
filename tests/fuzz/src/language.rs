//! Pipeline files, policies, expressions and compose files.

use longshore_pipeline::compose::{self, Project};
use longshore_pipeline::{
    Pipeline, Scope, StepResult, breaches, locate, parse, parse_policy, to_dot, to_text, validate,
};
use longshore_protocol::policy::{Policy, PoolRules};
use serde_json::json;

/// A pipeline file must either be rejected with errors that can be displayed, or yield a pipeline that a coordinator
/// accepts unchanged.
pub(crate) fn pipeline(bytes: &[u8]) {
    let Ok(text) = longshore_protocol::encoding::decode(bytes.to_vec()) else { return };
    drop(parse_policy("policy.yaml", &text).map_err(|errors| format!("{errors:#}")));
    let Ok(pipeline) = parse("pipeline.yaml", &text).map_err(|errors| format!("{errors:#}")) else { return };
    let sent: Pipeline = serde_json::from_slice(&serde_json::to_vec(&pipeline).unwrap()).unwrap();
    validate(&sent).unwrap();
    drop((to_text(&sent), to_dot(&sent)));
    let strict = Policy {
        pools: [("*".to_owned(), PoolRules { images: Some(Vec::new()), ..PoolRules::default() })].into(),
        ..Policy::default()
    };
    drop(format!("{:#}", locate("pipeline.yaml", &text, &breaches(&strict, "tenant", &sent))));
}

/// The first line is an expression, the rest a row. The expression is planned, and evaluated as the coordinator does it.
pub(crate) fn expression(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let (code, row) = text.split_once('\n').unwrap_or((text, r#"{"n": 1, "text": "a b", "list": [1, "2", null]}"#));
    let template = format!("${{{{ {code} }}}}");
    let first = json!({ "name": "a", "image": "i", "run": "x" });
    let steps = [
        json!({ "name": "b", "image": "i", "run": "x", "env": { "A": template }, "for_each": { "range": 2 } }),
        json!({ "name": "b", "image": "i", "run": "x", "when": code, "matrix": { "n": [1, "a"] } }),
    ];
    let values = [("n".to_owned(), "7".to_owned()), ("list".to_owned(), "[1, 2]".to_owned())].into();
    for step in steps {
        let file = json!({ "name": "p", "parameters": { "p": { "default": "3" } }, "steps": [first, step] });
        let Ok(pipeline) = parse("p.json", &file.to_string()).map_err(|errors| format!("{errors:#}")) else { continue };
        for step in &pipeline.steps {
            let Some(deferred) = &step.deferred else { continue };
            let mut scope = Scope::new(deferred, |_| StepResult { outcome: "passed", values: Some(&values) });
            if step.for_each.is_none() || scope.enter_row(row).is_ok() {
                drop((scope.holds(), scope.command_and_env(&step.spec)));
            }
        }
    }
}

/// The text after `=====` is that of every environment file. No accepted path may lead out of the project.
pub(crate) fn compose(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let (text, env) = text.split_once("=====").unwrap_or((text, ""));
    let check = |path: &str| assert!(path.starts_with("./") && path.split('/').all(|part| part != ".."), "{path}");
    let read = |path: &str| {
        check(path);
        Ok(Some(env.to_owned()))
    };
    let project = Project { file: "task/compose.yaml", main: None, variables: &[].into(), read: &read };
    let Ok(read) = compose::read(&project, text).map_err(|errors| format!("{errors:#}")) else { return };
    let contexts = read.services.iter().filter_map(|it| Some(&it.service.build.as_ref()?.path));
    contexts.chain(read.binds.values()).for_each(|path| check(path));
}
