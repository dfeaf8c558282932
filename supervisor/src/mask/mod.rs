//! Replaces secrets in a stream of output with `***`, even if a secret is split across chunks.

mod encoded;
mod json;
mod quoted;

use std::fmt;

use encoded::{base64_alone, base64_within, url_forms};

/// What stands in place of a secret.
const MASK: &[u8] = b"***";

/// The shortest line or encoding of a secret that is masked. A shorter one, such as `{` or `---`, reveals little, and
/// masking it would hide half of a log.
const PART_BYTES_MIN: usize = 6;

/// How many of a JSON secret's values are masked in all their encodings, such as base64. Further values are masked only
/// where they appear literally. Each value has dozens of encodings, and each encoding slows down the masking of all
/// output.
const ENCODED_VALUES_MAX: usize = 32;

/// Masks one stream.
#[derive(Clone)]
pub struct Masker {
    /// The byte strings to mask (every encoding of every secret), indexed by their first byte.
    forms: Vec<Vec<Form>>,
    /// The last bytes of the stream, held back because they may be the start of a secret.
    held: Vec<u8>,
    /// How many of the held bytes belong to a secret that is masked already.
    covered: usize,
}

/// One byte string to mask: a secret, a part of it, or an encoding of it.
#[derive(Clone, PartialEq)]
struct Form {
    bytes: Vec<u8>,
    /// Whether a match may contain line breaks, because encoders such as `base64` wrap their output.
    wraps: bool,
    /// Whether this string is masked but not reported by [`Masker::finds`]. This is set for values inside a JSON secret
    /// that may be harmless, such as a host name.
    only_masked: bool,
}

/// The result of matching the start of a text against one [`Form`] (encoding) of a secret.
#[derive(PartialEq)]
enum Match {
    No,
    /// More bytes are needed to decide.
    Undecided,
    /// The secret matches, and covers this many bytes of the text.
    Yes(usize),
}

impl Form {
    fn at(&self, text: &[u8]) -> Match {
        let mut at = 0;
        for (matched, byte) in self.bytes.iter().enumerate() {
            // Skip line breaks inside a match only after its first few bytes. Otherwise every output line that ends
            // with the secret's first character would be delayed as a possible match.
            if self.wraps && matched >= PART_BYTES_MIN {
                at += usize::from(text.get(at) == Some(&b'\r'));
                at += usize::from(text.get(at) == Some(&b'\n'));
            }
            match text.get(at) {
                None => return Match::Undecided,
                Some(found) if found == byte => at += 1,
                Some(_) => return Match::No,
            }
        }
        Match::Yes(at)
    }

    fn length_at(&self, text: &[u8]) -> Option<usize> {
        if let Match::Yes(length) = self.at(text) { Some(length) } else { None }
    }
}

impl fmt::Debug for Masker {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Masker").finish_non_exhaustive()
    }
}

impl Masker {
    /// Creates a masker for these secrets. It masks each secret's literal text, its individual lines, and its quoted,
    /// base64 and URL encodings. If a secret is JSON, each value in it is also masked separately.
    pub fn new<'a>(secrets: impl IntoIterator<Item = &'a str>) -> Self {
        let mut forms = vec![Vec::new(); 256];
        for secret in secrets {
            for form in forms_of(secret).into_iter().chain(forms_inside(secret)) {
                let Some(&first) = form.bytes.first() else { continue };
                let known = &mut forms[usize::from(first)];
                if !known.contains(&form) {
                    known.push(form);
                }
            }
        }
        Self { forms, held: Vec::new(), covered: 0 }
    }

    /// Takes the next bytes, and returns those that are safe to show. It keeps back what may be the start of a secret.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.held.extend_from_slice(bytes);
        self.release(false)
    }

    /// Ends the stream, and returns the bytes that were held back as the possible start of a secret.
    pub fn finish(&mut self) -> Vec<u8> {
        self.release(true)
    }

    /// Whether `text` contains a secret, literally or encoded. A short secret counts only if it appears as a whole
    /// word, because it would occur inside many words by chance.
    pub fn finds(&self, text: &[u8]) -> bool {
        let is_letter = |at: Option<usize>| at.and_then(|at| text.get(at)).is_some_and(u8::is_ascii_alphanumeric);
        let counts = |at: usize, length: usize| {
            length >= PART_BYTES_MIN || !(is_letter(at.checked_sub(1)) || is_letter(Some(at + length)))
        };
        (0..text.len()).any(|at| {
            let forms = self.forms[usize::from(text[at])].iter().filter(|form| !form.only_masked);
            let mut found = forms.filter_map(|form| form.length_at(&text[at..]));
            found.any(|length| counts(at, length))
        })
    }

    fn release(&mut self, at_end: bool) -> Vec<u8> {
        let mut shown = Vec::with_capacity(self.held.len());
        let mut at = 0;
        while let Some(&byte) = self.held.get(at) {
            let rest = &self.held[at..];
            let forms = &self.forms[usize::from(byte)];
            if !at_end && forms.iter().any(|form| form.at(rest) == Match::Undecided) {
                break;
            }
            let longest = forms.iter().filter_map(|form| form.length_at(rest)).max();
            match longest {
                _ if self.covered > 0 => {}
                Some(_) => shown.extend_from_slice(MASK),
                None => shown.push(byte),
            }
            // Mask up to the end of whichever match reaches furthest, because secrets can overlap.
            self.covered = self.covered.max(longest.unwrap_or(0)).saturating_sub(1);
            at += 1;
        }
        self.held.drain(..at);
        shown
    }
}

fn forms_of(secret: &str) -> Vec<Form> {
    // Trim the secret's trailing newline before masking. A shell drops that newline, and masking it would join two
    // lines of the log.
    let trimmed = Some(secret.trim_end()).filter(|whole| !whole.is_empty()).unwrap_or(secret);
    let mut parts: Vec<String> = secret.lines().map(|line| line.trim().to_owned()).collect();
    let lines = secret.lines().map(str::trim).filter(|line| *line != trimmed && line.len() >= PART_BYTES_MIN);
    parts.extend(lines.chain([trimmed]).flat_map(quoted::forms));
    let mut within = Vec::new();
    for text in [secret, trimmed] {
        parts.extend(base64_alone(text.as_bytes()));
        within.extend(base64_within(text.as_bytes()));
    }
    parts.extend(url_forms(trimmed));
    let form = |wraps| move |text: String| Form { bytes: text.into_bytes(), wraps, only_masked: false };
    let mut forms: Vec<Form> = parts.into_iter().map(form(false)).chain(within.into_iter().map(form(true))).collect();
    forms.retain(|form| form.bytes.len() >= PART_BYTES_MIN);
    forms.push(Form { bytes: trimmed.into(), wraps: false, only_masked: false });
    forms
}

/// Returns the strings to mask for the individual values inside a JSON secret.
fn forms_inside(secret: &str) -> Vec<Form> {
    let mut forms = Vec::new();
    for (index, value) in json::values(secret).into_iter().enumerate() {
        let only_masked = !value.is_credential;
        if index < ENCODED_VALUES_MAX {
            forms.extend(forms_of(&value.text).into_iter().map(|form| Form { only_masked, ..form }));
        } else {
            forms.push(Form { bytes: value.text.trim().into(), wraps: false, only_masked });
        }
    }
    forms
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// Masks a text, and checks that the result does not depend on how the text is split into chunks.
    fn masked(secrets: &[&str], text: &str) -> String {
        let in_pieces = |size: usize| {
            let mut masker = Masker::new(secrets.iter().copied());
            let mut shown: Vec<u8> = text.as_bytes().chunks(size).flat_map(|piece| masker.push(piece)).collect();
            shown.extend(masker.finish());
            String::from_utf8(shown).unwrap()
        };
        let whole = in_pieces(text.len());
        for size in 1..text.len() {
            assert_eq!(in_pieces(size), whole, "in pieces of {size}");
        }
        whole
    }

    #[test]
    fn a_secret_is_masked_wherever_the_stream_is_cut() {
        assert_eq!(masked(&["hunter2"], "a hunter2 hunter2hunter2 hunt\nhunter"), "a *** ****** hunt\nhunter");
        assert_eq!(masked(&["abcdef", "defghi"], "x abcdefghi y"), "x *** y");
        assert_eq!(masked(&["aab"], "aaab"), "a***");
    }

    #[test]
    fn each_line_of_a_secret_is_masked_by_itself() {
        let key = "{\n  first-line\r\n  second-line\n}\n";
        assert_eq!(masked(&[key], "1: second-line\n2: first-line {\n"), "1: ***\n2: *** {\n");
        assert_eq!(masked(&[key], key), "***\n");
    }

    #[test]
    fn the_values_inside_a_json_secret_are_masked() {
        let secret = r#"{"type":"service_account","private_key":"line-one\nline-two\n","db":[{"host":"db.internal"}]}"#;
        assert_eq!(masked(&[secret], "service_account line-two db.internal"), "service_account *** ***");
        let masker = Masker::new([secret]);
        assert!(masker.finds(b"key=line-one") && !masker.finds(b"host=db.internal"));
    }

    #[test]
    fn encoded_secrets_are_masked() {
        let secret = "p@ss word/with?odd>>bytes";
        assert_eq!(masked(&[secret], &STANDARD.encode(secret)), "***");
        assert_eq!(masked(&[secret], &STANDARD.encode(format!("{secret}\n"))), "***");
        for user in ["a:", "ab:", "abc:"] {
            let shown = masked(&[secret], &STANDARD.encode(format!("{user}{secret}!")));
            assert!(shown.contains("***") && shown.len() <= 14, "{shown}");
        }
        assert_eq!(masked(&[secret], "?p=p%40ss%20word%2Fwith%3Fodd%3E%3Ebytes&"), "?p=***&");
        assert_eq!(masked(&[secret], "p%40ss+word%2fwith%3fodd%3e%3ebytes"), "***");

        let long: String = ('a'..='z').cycle().take(100).collect();
        let encoded = STANDARD.encode(&long);
        assert_eq!(masked(&[&long], &format!("{}\n{}\n", &encoded[..76], &encoded[76..])), "***\n");
    }

    #[test]
    fn base64_is_masked_wherever_its_lines_end() {
        let token: String = ('a'..='z').chain('A'..='Z').cycle().take(94).collect();
        for before in 0..60 {
            let encoded = STANDARD.encode(format!("{}{token}", ":".repeat(before)));
            let lines: Vec<_> = encoded.as_bytes().chunks(76).map(String::from_utf8_lossy).collect();
            let mut masker = Masker::new([&*format!("{token}\n")]);
            let shown = [masker.push(lines.join("\r\n").as_bytes()), masker.finish()].concat();
            assert!(shown.len() <= before * 4 / 3 + 16, "{}", String::from_utf8_lossy(&shown));
        }
    }

    #[test]
    fn a_short_secret_is_found_only_as_a_word() {
        let masker = Masker::new(["ci"]);
        assert!(masker.finds(b"user=ci") && masker.finds(b"https://ci@host") && !masker.finds(b"decision=pushed"));
    }

    #[test]
    fn a_secret_is_masked_in_xml() {
        assert_eq!(masked(&["pa'ss\"word"], "pa&apos;ss&quot;word pa&#39;ss&#34;word"), "*** ***");
    }

    /// This test runs the real programs to get their quoting.
    #[test]
    fn a_secret_is_masked_as_programs_quote_it() {
        let scripts = [
            r#"set -x; : "$S" "user:$S""#,
            r#"printf '%q\n' "$S"; declare -p S; echo "${S@Q}"; set | grep ^S="#,
            r#"dash -c 'set -x; : "$S"; export -p | grep -A9 "^export S=" | sed "/^export [^S]/,\$d"'"#,
            r#"python3 -c 'if 1:
                import html, json, os, shlex, sys, csv
                from xml.sax.saxutils import escape
                s = os.environ["S"]
                print(json.dumps(s), json.dumps(s, ensure_ascii=False), json.dumps(json.dumps(s)), repr(s))
                print(s.encode(), shlex.quote(s), html.escape(s), escape(s))
                csv.writer(sys.stdout).writerow([s])'"#,
        ];
        for secret in [r#"QQQ'Z"Z\\QQQ"#, "QQQ'Z$ `Z`!&<QQQ>", "QQQé\tZ😀/'QQQ", "{\n \"key\": \"QQQ\\nQQQ's\"\n}\n"]
        {
            for (script, locale) in scripts.iter().flat_map(|script| [(script, "C"), (script, "C.UTF-8")]) {
                let mut bash = std::process::Command::new("bash");
                bash.args(["-ec", &format!("exec 2>&1; {script}")]).env("S", secret).env("LC_ALL", locale);
                let printed = bash.env("PYTHONUTF8", "1").output().unwrap();
                let text = String::from_utf8_lossy(&printed.stdout);
                assert!(printed.status.success() && text.contains("QQQ"), "{text}");
                let shown = masked(&[secret], &text);
                assert!(!shown.contains("QQQ"), "{script}: {shown}");
            }
        }
    }

    #[test]
    fn output_is_kept_back_only_while_it_may_become_a_secret() {
        let mut masker = Masker::new(["hunter2"]);
        assert_eq!(masker.push(b"Password: hun"), b"Password: ");
        assert_eq!(masker.push(b"gry\n"), b"hungry\n");
        assert!(masker.finds(b"x=hunter2") && !masker.finds(b"x=hunter"));
    }
}
