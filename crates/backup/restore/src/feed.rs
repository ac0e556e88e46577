//! Feeds a stock server as its primary would: a full copy of the base, then the stream.
//!
//! The feed has a new replication id. Under the old one the server could continue from the old primary, and run the
//! harmful command again. Only a client with a random password gets the data.

use crate::connection::{Connection, Info, cmd, select};
use crate::error::{Error, Result};
use crate::{NAME, Phase, Progress, Recipe, copy, fit, random_id};
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use primacy_resp::{Decoder, Limits};
use primacy_runtime::{Listener, Socket, Stream, listen, now, sleep, timeout};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;

const ATTACH_WITHIN: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(5);
const HANDSHAKES_MAX: usize = 16;
const HANDSHAKE: Limits = Limits { frame_bytes_max: 4 << 10, ..Limits::REPLIES };
/// A slow store does not end the feed, the base does not become the server's dump.rdb, and the data of a feed that was
/// interrupted is not served. The last setting is only for a feed over TLS, because not every server has it.
const SETTINGS: [(&str, &str); 5] = [
    ("repl-timeout", "604800"),
    ("timeout", "0"),
    ("repl-diskless-load", "on-empty-db"),
    ("replica-serve-stale-data", "no"),
    ("tls-replication", "yes"),
];

/// While it lives, the server is a replica with the restored data, and deletes no key that has expired.
pub(crate) struct Feed {
    _listener: Listener,
    _replica: Connection,
}

/// Replaces the data of the server. After an error it is empty, unless it never connected.
pub(crate) async fn feed(server: &mut Connection, recipe: &Recipe, progress: &Progress) -> Result<Feed> {
    let before = server.info().await?;
    let errors = before.number("unexpected_error_replies");
    let was_interrupted = is_fed(server).await?;
    let (listener, mut replica) = match attach(server).await {
        Ok(attached) => attached,
        Err(error) if was_interrupted => return Err(error),
        Err(error) => return release(server).await.and(Err(error)),
    };
    let fed = async {
        let (id, end, database) = send(&mut replica, recipe, progress).await?;
        let info = applied(server, &id, end).await?;
        fit::check_database(server, database).await?;
        fit::check_memory(&server.name, &info, info.number("used_memory_startup") + info.data_bytes())?;
        copy::check_no_eviction(server, before.number("evicted_keys")).await?;
        match info.number("unexpected_error_replies").saturating_sub(errors) {
            0 => Ok(()),
            count => Err(Error::WrongData(format!(
                "{} could not run {count} of the recorded commands; it needs the version and the modules of the group",
                server.name
            ))),
        }
    };
    let Err(error) = fed.await else { return Ok(Feed { _listener: listener, _replica: replica }) };
    drop((listener, replica));
    if let Err(error) = erase(server).await {
        tracing::warn!(%error, "the incomplete data of a restore was not erased");
    }
    Err(error)
}

/// Feeds the server, and tries again with other objects in place of damaged ones.
pub(crate) async fn feed_any_way(
    server: &mut Connection,
    recipe: &Recipe,
    progress: &Progress,
) -> Result<Feed> {
    let mut recipe = recipe.clone();
    loop {
        match feed(server, &recipe, progress).await {
            Ok(feed) => return Ok(feed),
            Err(error) => recipe = recipe.after(error).await?,
        }
    }
}

/// Whether the data of the server is that of a feed which has not ended.
pub(crate) async fn is_fed(server: &mut Connection) -> Result<bool> {
    Ok(server.setting("masteruser").await?.is_some_and(|user| user.starts_with(NAME)))
}

/// Whether the server has nothing that a feed would destroy.
pub(crate) async fn is_empty(server: &mut Connection) -> Result<bool> {
    if is_fed(server).await? {
        return Ok(true);
    }
    Ok(server.info().await?.keys().is_empty() && server.libraries().await?.is_empty())
}

/// Makes a fed server a primary with its former settings.
pub(crate) async fn release(server: &mut Connection) -> Result<()> {
    let user = server.setting("masteruser").await?.unwrap_or_default();
    let Some(former) = user.strip_prefix(NAME) else { return Ok(()) };
    server.call(cmd!["REPLICAOF", "NO", "ONE"]).await?;
    let mut words = vec!["CONFIG", "SET", "masteruser", "", "masterauth", ""];
    words
        .extend(SETTINGS.iter().zip(former.split(':').skip(1)).flat_map(|((name, _), value)| [*name, value]));
    server.call(primacy_resp::command(&words)).await.map(drop)
}

/// Makes a fed server an empty primary.
pub(crate) async fn erase(server: &mut Connection) -> Result<()> {
    let commands = [cmd!["REPLICAOF", "NO", "ONE"], cmd!["FUNCTION", "FLUSH"], cmd!["FLUSHALL"]];
    let until = now().after(ATTACH_WITHIN);
    while server.info().await?.number("loading") > 0 && now() < until {
        sleep(LOOK_EVERY).await;
    }
    server.pipeline(&commands).await?;
    release(server).await
}

/// Returns when the server has asked for a copy.
async fn attach(server: &mut Connection) -> Result<(Listener, Connection)> {
    let ip = server.local;
    let no_port = |error| Error::Failed(format!("cannot listen at {ip}: {error}"));
    let listener = listen((ip, 0).into()).await.map_err(no_port)?;
    let (address, password) = (listener.local_addr().map_err(no_port)?, random_id());
    let tls = server.feed_tls.clone();
    let settings = &SETTINGS[..SETTINGS.len() - usize::from(tls.is_none())];
    // The name of the user keeps the former settings, so that they outlive an interruption.
    let mut user = server.setting("masteruser").await?.unwrap_or_default();
    if !user.starts_with(NAME) {
        NAME.clone_into(&mut user);
        for (name, _) in settings {
            user = format!("{user}:{}", server.setting(name).await?.unwrap_or_default());
        }
    }
    let mut words = vec!["CONFIG", "SET", "masteruser", &user, "masterauth", &password];
    words.extend(settings.iter().copied().flat_map(<[&str; 2]>::from));
    server.call(primacy_resp::command(&words)).await?;
    server.call(cmd!["REPLICAOF", ip.to_string(), address.port().to_string()]).await?;
    let Ok(socket) = timeout(ATTACH_WITHIN, accept(&listener, tls.as_ref(), &password)).await else {
        let name = &server.name;
        return Err(Error::Failed(format!(
            "{name} has not connected to {address} as a replica; let it reach this host{}",
            if tls.is_some() { ", and trust the authority of its certificate" } else { "" }
        )));
    };
    Ok((listener, Connection::over(socket, server.name.clone(), ip)))
}

async fn accept(listener: &Listener, tls: Option<&TlsAcceptor>, password: &str) -> Box<dyn Stream> {
    let mut handshakes = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(ended) = handshakes.next() => if let Some(socket) = ended {
                return socket;
            },
            accepted = listener.accept(), if handshakes.len() < HANDSHAKES_MAX => match accepted {
                Ok((socket, _)) => handshakes.push(handshake(socket, tls, password)),
                Err(_) => sleep(LOOK_EVERY).await,
            },
        }
    }
}

async fn handshake(socket: Socket, tls: Option<&TlsAcceptor>, password: &str) -> Option<Box<dyn Stream>> {
    socket.keep_alive().ok()?;
    let mut socket: Box<dyn Stream> = match tls {
        Some(tls) => Box::new(tls.accept(socket).await.ok()?),
        None => Box::new(socket),
    };
    let (mut decoder, mut buffer, mut is_known) = (Decoder::new(&HANDSHAKE), [0; 512], false);
    loop {
        let length = socket.read(&mut buffer).await.ok().filter(|length| *length > 0)?;
        let mut input = &buffer[..length];
        while let Some(words) = decoder.command(&mut input).ok()? {
            match &words.first()?.to_ascii_uppercase()[..] {
                b"AUTH" if words.last()? == password.as_bytes() => is_known = true,
                b"PSYNC" if is_known => return Some(socket),
                b"PING" | b"REPLCONF" => {}
                _ => return None,
            }
            socket.write_all(b"+OK\r\n").await.ok()?;
            socket.flush().await.ok()?;
        }
    }
}

/// Returns the replication id, the last offset, and the highest database.
async fn send(replica: &mut Connection, recipe: &Recipe, progress: &Progress) -> Result<(String, u64, u32)> {
    progress.begin(Phase::Loading, recipe.bytes());
    let (id, mut base) = (random_id(), recipe.base_chunks());
    replica.send(format!("+FULLRESYNC {id} 0\r\n${}\r\n", recipe.base.rdb_bytes).as_bytes()).await?;
    while let Some(chunk) = base.try_next().await? {
        replica.send(&chunk).await?;
        progress.advance(chunk.len());
    }
    let mut database = recipe.base.database;
    let (mut commands, mut out, mut end) = (recipe.commands(), select(database), 0);
    loop {
        replica.send(&out).await?;
        end += out.len() as u64;
        out.clear();
        let Some(bytes) = commands.replay(&mut out, &mut database).await? else {
            return Ok((id, end, database));
        };
        progress.advance(bytes);
    }
}

/// Waits until the server has run all that was sent.
async fn applied(server: &mut Connection, id: &str, end: u64) -> Result<Info> {
    let (mut offset, mut moved_at) = (0, now());
    loop {
        let info = server.info().await?;
        let present = info.number("slave_repl_offset");
        if info.text("master_replid") == Some(id) && present == end {
            return Ok(info);
        }
        if present != offset || info.number("master_sync_in_progress") > 0 {
            (offset, moved_at) = (present, now());
        }
        if now().since(moved_at) > ATTACH_WITHIN {
            return Err(Error::Failed(format!("{} has not taken all data; its log says why", server.name)));
        }
        sleep(LOOK_EVERY).await;
    }
}
