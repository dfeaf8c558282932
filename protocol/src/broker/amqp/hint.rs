//! Commands that an operator can run after RabbitMQ refused a request.

use std::borrow::Cow;

use lapin::uri::AMQPUri;

/// The user and virtual host of a connection, for use in the suggested commands. The password is never included
/// (promise 8).
#[derive(Clone, Debug)]
pub(super) struct Account {
    user: String,
    vhost: String,
}

impl Account {
    pub(super) fn of(uri: &AMQPUri) -> Self {
        Self { user: uri.authority.userinfo.username.clone(), vhost: uri.vhost.clone() }
    }

    /// Returns the command that grants the user all permissions that a fleet needs. `exchange` is any exchange of the
    /// fleet. The permissions include write access to the default exchange, `amq.default`, because the queues send
    /// their dead letters through it.
    pub(super) fn permit(&self, exchange: &str) -> String {
        let prefix = exchange.rsplit_once('.').map_or(exchange, |(prefix, _)| prefix);
        // Use `[.]` rather than `\.`, because a JSON log would show two backslashes.
        let ours = format!("{}[.]", prefix.replace('.', "[.]"));
        let vhost = quote(&self.vhost);
        let user = quote(&self.user);
        format!("`rabbitmqctl set_permissions --vhost {vhost} {user} '^{ours}' '^({ours}|amq[.]default$)' '^{ours}'`")
    }

    /// Returns the command that deletes queues with their messages. It omits `--if-empty`, which RabbitMQ refuses for
    /// quorum queues.
    pub(super) fn delete(&self, queues: &[&str]) -> String {
        let vhost = quote(&self.vhost);
        let command = |queue: &&str| format!("rabbitmqctl delete_queue --vhost {vhost} {}", quote(queue));
        format!("`{}`", queues.iter().map(command).collect::<Vec<_>>().join("; "))
    }
}

/// Quotes one word of a shell command.
fn quote(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-@:+,".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.into();
    }
    format!("'{}'", text.replace('\'', r"'\''")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_quote_names_for_the_shell_and_for_patterns() {
        let account = Account { user: "it's me".to_owned(), vhost: "/".to_owned() };
        let permit = account.permit("a.fleet.jobs");
        let command = r"`rabbitmqctl set_permissions --vhost / 'it'\''s me' '^a[.]fleet[.]' '^(a[.]fleet[.]|amq[.]default$)' '^a[.]fleet[.]'`";
        assert_eq!(permit, command);
        let delete = account.delete(&["a.b", "$c"]);
        assert_eq!(delete, "`rabbitmqctl delete_queue --vhost / a.b; rabbitmqctl delete_queue --vhost / '$c'`");
    }
}
