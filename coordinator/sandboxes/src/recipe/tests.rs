use crate::fixtures::recipe;

#[test]
fn a_recipe_has_at_most_256_instructions_and_32_kib_of_variables() {
    assert_eq!(recipe(&["RUN a"; 256]).check(), Ok(()));
    assert!(recipe(&["RUN a"; 257]).check().is_err());
    let with_bytes = |bytes: usize| recipe(&["ENV ABC=abc", &format!("ENV DE={}", "x".repeat(bytes - 8))]).check();
    assert_eq!(with_bytes(32_768), Ok(()));
    assert!(with_bytes(32_769).is_err());
}

#[test]
fn a_variable_has_a_name_that_a_shell_can_set() {
    for (name, is_valid) in [("A_1", true), ("_", true), ("", false), ("1A", false), ("A-B", false)] {
        assert_eq!(recipe(&[&format!("ENV {name}=a")]).check().is_ok(), is_valid, "{name}");
    }
}
