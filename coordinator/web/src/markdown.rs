//! Renders a step's Markdown summary as HTML that runs no scripts, loads no resources and cannot affect the rest of the
//! page.
//!
//! HTML in the Markdown is shown as text. An image becomes a link. A link is kept only if it leads to a web or mail
//! address.

use std::fmt::{self, Write};

use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd, html};

/// The maximum size of the rendered HTML. Ordinary Markdown grows to about twice its size. Thousands of nested quotes
/// would grow much more.
const HTML_BYTES_MAX: usize = 2 * 1024 * 1024;

const SCHEMES: [&str; 3] = ["https://", "http://", "mailto:"];

pub(crate) fn to_html(markdown: &str) -> String {
    let options = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH | Options::ENABLE_TASKLISTS;
    let mut links = Links::default();
    let events = Parser::new_ext(markdown, options).filter_map(|event| links.check(harmless(event)));
    let mut written = Bounded::default();
    if html::write_html_fmt(&mut written, events).is_err() {
        written.0.clear();
        let code = [Event::Start(CODE), Event::Text(markdown.into()), Event::End(TagEnd::CodeBlock)];
        html::push_html(&mut written.0, code.into_iter());
    }
    // Replace the alignment styles of table cells with classes, because the Content-Security-Policy forbids inline
    // styles. A `<` in text is escaped, so only real cells match.
    ["td", "th"].into_iter().fold(written.0, |html, cell| {
        html.replace(&format!("<{cell} style=\"text-align: "), &format!("<{cell} class=\"align-"))
    })
}

/// The tag for every code block. It has no language, because a language would let the author choose a CSS class.
const CODE: Tag<'static> = Tag::CodeBlock(CodeBlockKind::Indented);

fn harmless(event: Event<'_>) -> Event<'_> {
    match event {
        Event::Html(text) | Event::InlineHtml(text) => Event::Text(text),
        Event::Start(Tag::HtmlBlock | Tag::CodeBlock(_)) => Event::Start(CODE),
        Event::End(TagEnd::HtmlBlock) => Event::End(TagEnd::CodeBlock),
        Event::Start(Tag::Image { link_type, dest_url, title, id }) => {
            Event::Start(Tag::Link { link_type, dest_url, title, id })
        }
        Event::End(TagEnd::Image) => Event::End(TagEnd::Link),
        Event::Start(Tag::Heading { level, .. }) => {
            Event::Start(Tag::Heading { level: lowered(level), id: None, classes: Vec::new(), attrs: Vec::new() })
        }
        Event::End(TagEnd::Heading(level)) => Event::End(TagEnd::Heading(lowered(level))),
        other => other,
    }
}

/// Demotes a heading below the two levels that the page itself uses.
fn lowered(level: HeadingLevel) -> HeadingLevel {
    HeadingLevel::try_from(level as usize + 2).unwrap_or(HeadingLevel::H6)
}

/// For each open link, whether it is rendered as a link or as plain text.
#[derive(Default)]
struct Links(Vec<bool>);

impl Links {
    /// Replaces a link with its plain text if its target is not a web or mail address, or if it is nested in another
    /// link.
    fn check<'a>(&mut self, event: Event<'a>) -> Option<Event<'a>> {
        let is_kept = match &event {
            Event::Start(Tag::Link { dest_url, .. }) => {
                let is_kept = self.0.is_empty() && SCHEMES.iter().any(|scheme| dest_url.starts_with(scheme));
                self.0.push(is_kept);
                is_kept
            }
            Event::End(TagEnd::Link) => self.0.pop() == Some(true),
            _ => true,
        };
        is_kept.then_some(event)
    }
}

#[derive(Default)]
struct Bounded(String);

impl Write for Bounded {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.0.len() + text.len() > HTML_BYTES_MAX { Err(fmt::Error) } else { self.0.write_str(text) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_in_a_summary_runs_or_loads() {
        for (markdown, html) in [
            ("<script>alert(1)</script>", "<pre><code>&lt;script&gt;alert(1)&lt;/script&gt;</code></pre>"),
            ("a <b onclick=x>b", "<p>a &lt;b onclick=x&gt;b</p>"),
            ("[a](javascript:alert(1)) [b](/sign-out) [c](//x) <data:x>", "<p>a b c data:x</p>"),
            ("[a](jav&#x61;script:x)", "<p>a</p>"),
            ("![cat](https://x/c.png)", "<p><a href=\"https://x/c.png\">cat</a></p>"),
            ("[![b](https://x/b)](https://x/\"a)", "<p><a href=\"https://x/%22a\">b</a></p>"),
            ("```card\nx\n```", "<pre><code>x\n</code></pre>"),
            ("# a {#log}", "<h3>a {#log}</h3>"),
        ] {
            assert_eq!(to_html(markdown).trim(), html);
        }
    }

    #[test]
    fn a_table_is_aligned_without_styles_whatever_its_line_ends() {
        let html = to_html("| a | n |\n|---|--:|\n| x | 1 |\n");
        assert!(html.contains("<td class=\"align-right\">1</td>") && !html.contains("style"), "{html}");
        assert_eq!(to_html("| a | n |\r\n|---|--:|\r\n| x | 1 |"), html);
    }

    #[test]
    fn what_would_grow_too_large_is_shown_as_it_was_written() {
        assert!(to_html(&">".repeat(200_000)).starts_with("<pre><code>&gt;&gt;"));
    }
}
