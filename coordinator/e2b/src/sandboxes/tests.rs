use super::*;

#[test]
fn an_sdk_retries_from_a_certain_version_on() {
    for (user_agent, retries) in [
        ("e2b-python-sdk/2.68.0", true),
        ("e2b-python-sdk/2.67.9", false),
        ("e2b-js-sdk/2.62.0", true),
        ("e2b-js-sdk/10.0.0", true),
        ("e2b-js-sdk/2.7.0", false),
        ("curl/8.0", false),
    ] {
        assert_eq!(is_retrying_sdk(user_agent), retries, "{user_agent}");
    }
}
