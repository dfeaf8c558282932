//! The forms of addresses and object ids.

use longshore_coordinator_repositories::git::{Address, is_object_id};

#[test]
fn an_address_keeps_its_url_and_has_a_name_without_protocol_and_ending() {
    for (text, url, name) in [
        (" https://git.test/a/b.git/ ", "https://git.test/a/b.git", "git.test/a/b"),
        ("http://git.test:3000/a/b", "http://git.test:3000/a/b", "git.test:3000/a/b"),
        ("ssh://git@git.test:22/a/b", "ssh://git@git.test:22/a/b", "git.test:22/a/b"),
        ("git://git.test/b", "git://git.test/b", "git.test/b"),
        ("git.test:b", "git.test:b", "git.test/b"),
        ("file:///srv/b/.git", "/srv/b/.git", "/srv/b/"),
        ("/srv/b.git", "/srv/b.git", "/srv/b"),
    ] {
        let address = Address::parse(text).unwrap();
        assert_eq!((address.url().as_str(), address.name().as_str()), (url, name));
    }
}

#[test]
fn an_address_with_an_option_a_login_or_a_query_is_rejected() {
    for text in [
        "https://git.test",
        "git.test:",
        "git.test:-x",
        "-x:y",
        "a/b:c",
        "https://user@git.test/a",
        "ssh://user:word@git.test/a",
        "https://git.test/a?a",
        "https://git.test/a#a",
    ] {
        assert!(Address::parse(text).is_err(), "{text}");
    }
}

#[test]
fn an_address_has_at_most_240_bytes() {
    let accepted = [239, 240, 241].map(|bytes| Address::parse(&format!("/{}", "a".repeat(bytes - 1))).is_ok());
    assert_eq!(accepted, [true, true, false]);
}

#[test]
fn an_object_id_has_40_or_64_hex_digits_in_lower_case() {
    let ids = ["a".repeat(40), "0".repeat(64), "a".repeat(41), "A".repeat(40), "g".repeat(40)];
    assert_eq!(ids.map(|id| is_object_id(&id)), [true, true, false, false, false]);
}
