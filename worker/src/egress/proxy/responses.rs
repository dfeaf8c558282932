//! Follows the bytes that a host sends, to know when its requests are answered. This module does no I/O.

use std::collections::VecDeque;

use super::message::{Body, HEAD_BYTES_MAX, Head, take_line};
use super::request::Request;

/// The most requests that are sent ahead of their responses. apt sends ten.
const AWAITED_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Responses {
    /// For each request without a complete response: whether its method is `HEAD`.
    awaited: VecDeque<bool>,
    state: State,
    /// Whether a request or a response has announced the end of the connection.
    is_closing: bool,
}

enum State {
    Head(Head),
    Body(Body),
    /// The host has accepted an upgrade.
    Switched,
}

impl Default for State {
    fn default() -> Self {
        Self::Head(Head(Vec::new()))
    }
}

impl Responses {
    pub(super) fn has_room(&self) -> bool {
        self.awaited.len() < AWAITED_MAX
    }

    pub(super) fn is_idle(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Whether the step can go on with its connection, although the host's ends now.
    pub(super) fn is_reusable(&self) -> bool {
        self.is_idle() && !self.is_closing
    }

    pub(super) fn is_switched(&self) -> bool {
        matches!(self.state, State::Switched)
    }

    pub(super) fn expect(&mut self, request: &Request) {
        self.awaited.push_back(request.is_head());
        self.is_closing |= request.is_last();
    }

    pub(super) fn follow(&mut self, mut bytes: &[u8]) {
        while let Some(&is_head) = self.awaited.front()
            && !bytes.is_empty()
        {
            match &mut self.state {
                State::Switched => return,
                State::Body(body) => bytes = &bytes[body.take(bytes)..],
                State::Head(head) => {
                    bytes = take_line(bytes, &mut head.0);
                    head.drop_empty_line();
                    if head.0.len() > HEAD_BYTES_MAX {
                        self.state = State::Body(Body::Endless);
                    } else if head.is_complete() {
                        let is_last = head.is_last(head.0.get(..8).unwrap_or_default());
                        self.state = after(head, is_head);
                        self.is_closing |= is_last && matches!(self.state, State::Body(_));
                    }
                }
            }
            if matches!(&self.state, State::Body(body) if body.is_complete()) {
                self.awaited.pop_front();
                self.state = State::default();
            }
        }
    }
}

fn after(head: &Head, answers_head: bool) -> State {
    match head.status() {
        None => State::Body(Body::Endless),
        Some(101) => State::Switched,
        Some(100..200) => State::default(),
        Some(status) if answers_head || matches!(status, 204 | 304) => State::Body(Body::Bytes(0)),
        Some(_) => State::Body(head.body().unwrap_or(Body::Endless)),
    }
}
