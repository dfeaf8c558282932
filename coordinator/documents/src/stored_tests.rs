//! A document that 0.4.0 has stored can be read without loss. `longshore/tests/format-12/release/make.sh` made the
//! fixture.

use serde_json::Value;

use crate::sandboxes::Record;

#[test]
fn format_12_has_a_running_sandbox_with_its_request_id() {
    let stored: Value = serde_json::from_str(include_str!("../fixtures/format-12-sandbox.json")).unwrap();
    let record: Record = serde_json::from_value(stored.clone()).unwrap();
    assert!(record.request_id.is_some());
    assert_eq!(serde_json::to_value(record).unwrap(), stored);
}
