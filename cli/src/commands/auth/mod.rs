//! `kelda auth`: tokens and grants.

mod check;
mod create;
mod grants;
pub(super) mod permissions;
mod tokens;
mod view;
mod whoami;

use clap::Subcommand;

use crate::{client::ClientOptions, failure::Failure};

/// Commands about tokens and grants.
#[derive(Debug, Subcommand)]
pub(crate) enum Auth {
    /// Create, list and revoke tokens
    #[command(subcommand)]
    Token(Token),
    /// Give permissions to a principal, or to a group of principals
    ///
    /// JSON: the grants, as in auth grants.
    Grant(grants::Change),
    /// Remove grants; to revoke a token, use auth token revoke
    ///
    /// Name each grant as it was given: a name removes nothing from a prefix. The exit code is 4 if none of them exists.
    ///
    /// JSON: the removed grants, as in auth grants.
    Revoke(grants::Change),
    Grants(grants::List),
    Whoami(whoami::Whoami),
    Check(check::Check),
}

/// Commands about tokens.
#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    Create(Box<create::Create>),
    List(tokens::List),
    Revoke(tokens::Revoke),
}

impl Auth {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        match self {
            Self::Token(Token::Create(command)) => command.run(options).await,
            Self::Token(Token::List(command)) => command.run(options).await,
            Self::Token(Token::Revoke(command)) => command.run(options).await,
            Self::Grant(command) => command.grant(options).await,
            Self::Revoke(command) => command.revoke(options).await,
            Self::Grants(command) => command.run(options).await,
            Self::Whoami(command) => command.run(options).await,
            Self::Check(command) => command.run(options).await,
        }
    }
}
