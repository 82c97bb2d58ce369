//! `bosingak user`: users and their sessions. Passwords and tokens come from files, because arguments are visible to
//! other programs.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use proto::user::v1;

use crate::common::failure::Failure;
use crate::common::table::escape_controls;
use crate::common::{ConfirmOption, Context, text_file, timestamp};

#[derive(Subcommand)]
pub enum UserSubcommand {
    /// Creates a user and prints a session token, which --api-key-file takes.
    SignUp(Credentials),
    /// Opens a session and prints its token.
    LogIn(Credentials),
    /// Ends a session.
    LogOut {
        /// The file with the session's token; - is standard input.
        token_file: PathBuf,
    },
    /// Shows a user.
    Get {
        /// A login or a user id.
        user: String,
    },
    /// Sets a new password and ends all sessions.
    SetPassword {
        /// A login or a user id.
        user: String,
        /// The file with the password; - is standard input.
        #[arg(long, value_name = "FILE")]
        password_file: PathBuf,
    },
    /// Ends all sessions of a user and rejects new ones.
    Block {
        /// A login or a user id.
        user: String,
        /// The reason for the block.
        #[arg(long)]
        reason: Option<String>,
        /// Unblocks the user.
        #[arg(long)]
        undo: bool,
    },
    /// Deletes a user, and then erases names, addresses and messages from the gifts that the user has sent.
    ///
    /// Gifts that have not ended are erased when they end.
    Erase {
        /// A login or a user id.
        user: String,
        /// The reason, for the audit log.
        #[arg(long)]
        reason: Option<String>,
        #[command(flatten)]
        confirm: ConfirmOption,
    },
}

#[derive(clap::Args)]
pub struct Credentials {
    /// The login, such as an e-mail address.
    login: String,
    /// The file with the password; - is standard input.
    #[arg(long, value_name = "FILE", required_unless_present = "without_password")]
    password_file: Option<PathBuf>,
    /// Uses no password, because you have verified the user in another way.
    #[arg(long, conflicts_with = "password_file")]
    without_password: bool,
}

pub async fn run(context: &mut Context, subcommand: UserSubcommand) -> Result<u8, Failure> {
    let client = context.client.clone();
    // The client replaces an empty namespace with its own.
    let namespace = String::new();
    let read_password =
        |file: Option<PathBuf>| file.map_or(Ok(String::new()), |file| read_secret("--password-file", &file));
    match subcommand {
        UserSubcommand::SignUp(Credentials { login, password_file, without_password }) => {
            let request =
                v1::SignUpRequest { namespace, login, password: read_password(password_file)?, without_password };
            let session = client.send(request).await?.session.unwrap_or_default();
            print(context, &session, &session.token)
        }
        UserSubcommand::LogIn(Credentials { login, password_file, without_password }) => {
            let request =
                v1::LogInRequest { namespace, login, password: read_password(password_file)?, without_password };
            let response = client.send(request).await.map_err(|error| Failure::from(error).with_login_hint())?;
            let session = response.session.unwrap_or_default();
            print(context, &session, &session.token)
        }
        UserSubcommand::LogOut { token_file } => {
            let request = v1::LogOutRequest { namespace, token: read_secret("TOKEN_FILE", &token_file)? };
            print(context, &client.send(request).await?, "the session has ended")
        }
        UserSubcommand::Get { user } => {
            print_user(context, client.send(v1::GetUserRequest { namespace, user }).await?.user)
        }
        UserSubcommand::SetPassword { user, password_file } => {
            let request = v1::SetPasswordRequest { namespace, user, password: read_password(Some(password_file))? };
            print_user(context, client.send(request).await?.user)
        }
        UserSubcommand::Block { user, reason, undo } => {
            let request = v1::BlockUserRequest { namespace, user, reason: reason.unwrap_or_default(), undo };
            print_user(context, client.send(request).await?.user)
        }
        UserSubcommand::Erase { user, reason, confirm } => {
            confirm.require_confirmation("erasing a user")?;
            let erased =
                client.send(v1::EraseUserRequest { namespace, user, reason: reason.unwrap_or_default() }).await?;
            print(
                context,
                &erased,
                &format!("erased {}; gifts that have not ended are erased when they end", erased.user_id),
            )
        }
    }
}

/// Reads a password or token from a file. Only the line ending is removed: spaces may be part of a password.
fn read_secret(argument: &str, file: &Path) -> Result<String, Failure> {
    let text = text_file::read(file)
        .map_err(|error| Failure::usage(argument, error, "a file with one line, or - for standard input"))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn print_user(context: &mut Context, user: Option<v1::User>) -> Result<u8, Failure> {
    let user = user.unwrap_or_default();
    let state = match (user.blocked, user.blocked_reason.as_str()) {
        (true, "") => "blocked".to_owned(),
        (true, reason) => format!("blocked: {reason}"),
        (false, _) => format!("open sessions: {}", user.sessions),
    };
    let with_or_without = if user.has_password { "with" } else { "without" };
    print(
        context,
        &user,
        &format!("{}, signed up {}, {with_or_without} a password, {state}", user.id, timestamp::format(user.created)),
    )
}

/// Prints the message as JSON, or else the text, and returns the exit code 0.
fn print(context: &mut Context, message: &impl prost::Name, text: &str) -> Result<u8, Failure> {
    context.out.print_json_or_line(message, &escape_controls(text)).map(|()| 0)
}
