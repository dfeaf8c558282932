//! `longshore token add NAME`, `list`, `revoke ID`: the tokens of a fleet. `rotate-signing-keys` concerns the ID tokens
//! of its steps.

use longshore_client::ClientError;
use longshore_wire::tokens::{TokenInfo, TokenRequest};
use serde_json::json;

use crate::cli::{Output, TokenArgs, TokenCommand};
use crate::failure::Failure;
use crate::render::format::local_time;
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs;

pub(super) async fn run(args: TokenArgs, output: Output) -> Result<u8, Failure> {
    let client = runs::fleet(&args.remote)?;
    let text = match args.command {
        TokenCommand::Add { name, scopes, tenant, expires } => {
            let new = client
                .add_token(&TokenRequest { name, tenant, scopes: scopes.into_iter().collect(), expires_in_ms: expires })
                .await?;
            if expires.is_some() && new.info.expires_at_ms.is_none() {
                client.revoke_token(&new.info.id).await?;
                return Err(ClientError::TooOld { what: "tokens that expire" }.into());
            }
            if output == Output::Json {
                json::line("token", &new)
            } else {
                let id = &new.info.id;
                let tenant = &new.info.grant.tenant;
                let scopes = scopes_of(&new.info);
                screen::note(&format!("longshore: token {id} of tenant {tenant} ({scopes}); it is not shown again"));
                format!("{}\n", new.token)
            }
        }
        TokenCommand::List => list(&client.tokens().await?, output),
        TokenCommand::Revoke { id } => {
            // Accept a whole token in place of its id, because somebody who finds a leaked token has only the token.
            // Extract the id here, so that the secret part does not end up in a URL.
            let id = id.strip_prefix("lst_").and_then(|rest| rest.split('_').next()).unwrap_or(&id);
            if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                return Err(Failure::input("that is not the id of a token").hint("`longshore token list` shows them"));
            }
            client.revoke_token(id).await?;
            match output {
                Output::Json => json::line("token_revoked", &json!({ "id": id })),
                Output::Text => format!("token {id} is revoked\n"),
            }
        }
        TokenCommand::RotateSigningKeys => {
            let keys = client.rotate_signing_keys().await?;
            match output {
                Output::Json => json::line("signing_keys", &keys),
                Output::Text => "ID tokens are signed with a new key, and the old keys are retired\n".to_owned(),
            }
        }
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn scopes_of(token: &TokenInfo) -> String {
    token.grant.scopes.iter().map(|scope| scope.word()).collect::<Vec<_>>().join(",")
}

fn list(tokens: &[TokenInfo], output: Output) -> String {
    match output {
        Output::Json => json::lines("token", tokens),
        Output::Text if tokens.is_empty() => "no tokens yet; add one with `longshore token add NAME`\n".to_owned(),
        Output::Text => {
            let mut table = Table::new(["id", "name", "tenant", "scopes", "added", "expires"]);
            for token in tokens {
                let id = token.id.clone();
                let name = token.name.clone();
                let tenant = token.grant.tenant.clone();
                let expires = token.expires_at_ms.map_or_else(|| "never".to_owned(), local_time);
                table.row([id, name, tenant, scopes_of(token), local_time(token.created_at_ms), expires]);
            }
            table.render()
        }
    }
}
