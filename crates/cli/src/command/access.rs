use super::dry_run::{self, DryRun, Request};
use super::{Ask, Emergency, failure_of, now_us, requested_by};
use crate::args::duration;
use crate::exit::Failure;
use crate::show::access::{ChangedReport, GrantReport, grants_text};
use clap::{Args, Subcommand, ValueEnum};
use primacy_client::ClientError;
use primacy_core::state::findings::Rule;
use primacy_core::{GroupPattern, Identity, LossBudget, Token, WallTime};
use primacy_wire::v1;
use std::io::Write;
use std::time::Duration;

/// Shows and changes who may do what
///
/// An identity is the name in a client certificate, or token:NAME. A viewer reads. An operator also moves primaries and
/// pauses groups. An admin also changes groups, and with all groups the nodes and the grants.
#[derive(Debug, Subcommand)]
#[command(after_long_help = "Examples:
  primacy access grant alice admin --as-node /etc/primacy/node.toml    the first admin
  primacy access grant bob operator --groups 'shop-*'
  primacy access token prometheus viewer --valid 90d > prometheus.token
  primacy access revoke token:prometheus")]
pub(crate) enum AccessCommand {
    /// Lists the grants
    List,
    Grant(GrantArgs),
    Revoke(RevokeArgs),
    Token(TokenArgs),
    Retention(RetentionArgs),
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    Viewer = 1,
    Operator,
    Admin,
}

#[derive(Debug, Args)]
struct RoleArgs {
    /// The role
    #[arg(value_name = "ROLE")]
    role: Role,

    /// The groups; * stands for any characters
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',', default_value = "*")]
    groups: Vec<GroupPattern>,

    #[command(flatten)]
    emergency: Emergency,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Gives an identity a role
#[derive(Debug, Args)]
pub(crate) struct GrantArgs {
    /// The name in a client certificate, or token:NAME
    #[arg(value_name = "IDENTITY")]
    identity: Identity,

    #[command(flatten)]
    granted: RoleArgs,
}

/// Takes roles away; a token ends with its last role
#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// The name in a client certificate, or token:NAME
    #[arg(value_name = "IDENTITY")]
    identity: Identity,

    /// Only this role
    #[arg(value_name = "ROLE")]
    role: Option<Role>,

    /// Only the grant with this very pattern
    #[arg(long, value_name = "PATTERN")]
    groups: Option<GroupPattern>,

    #[command(flatten)]
    emergency: Emergency,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Creates a token with a role, and prints it once
///
/// The cluster gets only a hash of the token.
#[derive(Debug, Args)]
pub(crate) struct TokenArgs {
    /// The name of the token; its identity is token:NAME
    #[arg(value_name = "NAME")]
    name: String,

    #[command(flatten)]
    granted: RoleArgs,

    /// How long it is valid
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "90d")]
    valid: Duration,
}

/// Sets how much of the audit trail is kept
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("bounds").args(["days", "size"]).required(true).multiple(true))]
pub(crate) struct RetentionArgs {
    /// The age of the oldest entry, from 30 to 3660; at first 400
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    days: Option<u64>,

    /// The size that may wait outside the archive, from 1MiB to 64MiB; at first 8MiB
    #[arg(long, value_name = "SIZE")]
    size: Option<LossBudget>,

    #[command(flatten)]
    emergency: Emergency,

    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(command: AccessCommand, ask: &Ask) -> Result<(), Failure> {
    let mut request = v1::ChangeSettingsRequest { requested_by: requested_by(), ..Default::default() };
    let (emergency, dry_run) = match command {
        AccessCommand::List => return list(ask).await,
        AccessCommand::Token(args) => return token(args, request, ask).await,
        AccessCommand::Grant(args) => {
            request.grant = args.granted.to(&args.identity);
            (args.granted.emergency, args.granted.dry_run)
        }
        AccessCommand::Revoke(args) => {
            let groups = args.groups.as_ref().map_or("", GroupPattern::as_str).to_owned();
            request.revoke = vec![v1::Grant {
                identity: args.identity.to_string(),
                role: args.role.map_or(0, |role| role as i32),
                groups,
            }];
            check_revokes_something(&args.identity, request.clone(), ask).await?;
            (args.emergency, args.dry_run)
        }
        AccessCommand::Retention(args) => {
            let bytes = args
                .size
                .map_or(0, |size| if let LossBudget::Bytes(bytes) = size { bytes.max(1) } else { u64::MAX });
            request.retention = Some(v1::Retention { days: args.days.unwrap_or(0), bytes });
            (args.emergency, args.dry_run)
        }
    };
    if dry_run.is_set {
        return foresee(request, &emergency, ask).await;
    }
    let answer = ask
        .client_in(&emergency)?
        .admin()
        .change_settings(request)
        .await
        .map_err(|error| failure_of(&error))?;
    ChangedReport { changes: answer.lines, token: None }.show(ask.screen)
}

/// A misspelt name must not pass for the end of a person's access. The request itself cannot tell, because the client
/// repeats it after a lost answer.
async fn check_revokes_something(
    identity: &Identity,
    request: v1::ChangeSettingsRequest,
    ask: &Ask,
) -> Result<(), Failure> {
    if planned(request, ask).await?.is_empty() {
        return Err(Failure::usage(format!("{identity} has no such grant; nothing was changed"))
            .remedy("`primacy access list` shows the grants"));
    }
    Ok(())
}

/// The changes of a request. Every version with settings knows this field.
async fn planned(request: v1::ChangeSettingsRequest, ask: &Ask) -> Result<Vec<String>, Failure> {
    let answer =
        ask.client.admin().change_settings(v1::ChangeSettingsRequest { dry_run: true, ..request }).await;
    Ok(answer.map_err(|error| failure_of(&error))?.lines)
}

async fn foresee(
    request: v1::ChangeSettingsRequest,
    emergency: &Emergency,
    ask: &Ask,
) -> Result<(), Failure> {
    dry_run::show(dry_run::foresee(Request::Settings(request), emergency, ask).await?, ask.screen)
}

impl RoleArgs {
    fn to(&self, identity: &Identity) -> Vec<v1::Grant> {
        let grant = |groups: &GroupPattern| v1::Grant {
            identity: identity.to_string(),
            role: self.role as i32,
            groups: groups.as_str().to_owned(),
        };
        self.groups.iter().map(grant).collect()
    }
}

async fn list(ask: &Ask) -> Result<(), Failure> {
    let answer = ask
        .client
        .admin()
        .get_settings(v1::GetSettingsRequest {})
        .await
        .map_err(|error| failure_of(&error))?;
    let grants = GrantReport::all(&answer.settings.unwrap_or_default());
    if ask.screen.json() {
        return Ok(grants.iter().try_for_each(|grant| ask.screen.object(grant))?);
    }
    let caller = answer
        .caller
        .map_or_else(|| "you have proven no identity".to_owned(), |name| format!("you are {name}"));
    Ok(ask.screen.line(&format!("{}\n{caller}", grants_text(&grants, now_us(), ask.screen)))?)
}

async fn token(args: TokenArgs, mut request: v1::ChangeSettingsRequest, ask: &Ask) -> Result<(), Failure> {
    let secret =
        format!("primacy_{}", primacy_tls::issue::secret().map_err(|e| Failure::failed(e.to_string()))?);
    let ends_at_us = WallTime(now_us()).after(args.valid).0;
    request.grant = args.granted.to(&Identity::Token(args.name.clone()));
    request.token = Some(v1::Token {
        name: args.name,
        hash: Token::hash_of(&secret),
        ends_at_us,
        created_by: String::new(),
    });
    if args.granted.dry_run.is_set {
        return foresee(request, &args.granted.emergency, ask).await;
    }
    let answer = ask.client_in(&args.granted.emergency)?.admin().change_settings(request).await;
    // A token that waits for an approval can never be shown again either.
    let changes = match &answer {
        Ok(answer) => answer.lines.clone(),
        Err(ClientError::Refused { rule, .. }) if rule == Rule::ApprovalRequired.word() => vec![],
        Err(error) => return Err(failure_of(error)),
    };
    if ask.screen.json() {
        ask.screen.object(&ChangedReport { changes, token: Some(secret) })?;
    } else {
        changes.iter().try_for_each(|line| writeln!(std::io::stderr(), "{line}"))?;
        ask.screen.line(&secret)?;
    }
    answer.map(drop).map_err(|error| failure_of(&error))
}
