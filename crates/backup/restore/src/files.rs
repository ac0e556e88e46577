//! A restore as the append-only files of a server.
//!
//! In such a file, `HINCRBY`, `HSETEX FXX` and `SORT` of Redis 7.4 or later take a hash field whose time has passed
//! meanwhile for missing. Where that would change the data, the keys come from a scratch server instead.

use crate::batches::Batches;
use crate::commands::FieldUse;
use crate::connection::{cmd, select};
use crate::copy;
use crate::error::{Check, Error, Result};
use crate::fit::{self, Version};
use crate::keyspace::Keyspace;
use crate::{Existing, IntoOptions, Phase, Progress, Recipe, Selection, marks};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use primacy_base::Slots;
use std::io;
use std::path::Path;
use tokio::fs::{self, DirBuilder, File};
use tokio::io::{AsyncSeekExt, AsyncWriteExt};

const COMPLETE: &str = "appendonlydir";
/// No server loads a directory of this name.
const PARTIAL: &str = "appendonlydir.partial";
const BASE: &str = "appendonly.aof.1.base.rdb";
const STREAM: &str = "appendonly.aof.1.incr.aof";
const NODES: &str = "nodes.conf";
/// The last opcode of an RDB file, and its checksum.
const END_BYTES: i64 = 9;

/// Writes `appendonlydir` into the directory of a server. It appears only when it is complete.
pub fn into_files<'a>(
    recipe: &'a Recipe,
    directory: &'a Path,
    options: &'a IntoOptions,
    progress: &'a Progress,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        check_directory(directory, options.existing)?;
        let partial = directory.join(PARTIAL);
        let mut recipe = recipe.clone();
        while let Err(error) = write(&recipe, &partial, options, progress).await {
            remove(&partial).await.map_err(failed(&partial))?;
            recipe = recipe.after(error).await?;
        }
        publish(directory).await.map_err(failed(directory))
    })
}

/// Writes the nodes.conf of a new server that has these slots. Returns false, and keeps the file, if it is that of a
/// server that knows others.
pub fn write_slots<'a>(directory: &'a Path, slots: &'a Slots) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let path = directory.join(NODES);
        if fs::read_to_string(&path).await.is_ok_and(|present| present.matches("connected").count() > 1) {
            return Ok(false);
        }
        let (id, ranges) = (crate::random_id(), slots.to_string().replace(',', " "));
        let text = format!(
            "{id} :0@0 myself,master - 0 0 0 connected {ranges}\nvars currentEpoch 0 lastVoteEpoch 0\n"
        );
        finish(File::create(&path).await.map_err(failed(&path))?, text.as_bytes())
            .await
            .map_err(failed(&path))?;
        Ok(true)
    })
}

/// Refuses a directory that has the data of a server, unless that may be overwritten.
pub fn check_directory(directory: &Path, existing: Existing) -> Result<()> {
    let found =
        [COMPLETE, "dump.rdb"].map(|name| directory.join(name)).into_iter().find(|path| path.exists());
    found.filter(|_| existing == Existing::Keep).map_or(Ok(()), |path| {
        Err(Check::NotEmpty.refusal(format!("{} exists; --overwrite deletes it", path.display())))
    })
}

async fn write(recipe: &Recipe, directory: &Path, options: &IntoOptions, progress: &Progress) -> Result<()> {
    if options.selection == Selection::ALL && !options.always_copies {
        let fields = write_stream(recipe, directory, progress).await?;
        if fields != FieldUse::Lasting
            || !matches!(Version::from_recipe(recipe), Version::Redis(own) if own >= [7, 4])
        {
            return Ok(());
        }
        tracing::warn!(
            "Redis may load the expiring hash fields of this stream wrongly, so the keys come from a scratch server"
        );
    }
    write_keys(recipe, directory, options, progress).await
}

async fn write_keys(
    recipe: &Recipe,
    directory: &Path,
    options: &IntoOptions,
    progress: &Progress,
) -> Result<()> {
    let mut scratch = options.scratch.open(recipe).await?;
    // A server skips a value of a newer format in its append-only file.
    let version = Version::from_info(&scratch.connection.info().await?);
    fit::check_format("the group", Version::from_recipe(recipe), version, "the scratch server")?;
    scratch.load(recipe, progress).await?;
    let (source, failed) = (&mut scratch.connection, failed(directory));
    let census = copy::census(source, &options.selection).await?;
    progress.begin(Phase::Copying, census.count.restored);
    let (base, mut file) = begin(directory).await.map_err(failed)?;
    let end = end_of_base(census.databases.last().copied().unwrap_or(0));
    finish(base, &[&b"REDIS0009"[..], &end].concat()).await.map_err(failed)?;
    if options.selection == Selection::ALL {
        for (_, code) in source.libraries().await? {
            file.write_all(&cmd!["FUNCTION", "LOAD", code]).await.map_err(failed)?;
        }
        copy::check_no_index(source).await?;
    }
    for database in census.databases {
        source.select(database).await?;
        let mut batches = Batches::new(&options.selection, Existing::Overwrite, Keyspace::Whole);
        while let Some(batch) = batches.next(source).await? {
            file.write_all(&[select(database), batch.commands.concat()].concat()).await.map_err(failed)?;
            progress.advance(batch.keys);
        }
    }
    finish(file, b"").await.map_err(failed)?;
    scratch.erase().await
}

async fn write_stream(recipe: &Recipe, directory: &Path, progress: &Progress) -> Result<FieldUse> {
    progress.begin(Phase::Loading, recipe.bytes());
    let failed = failed(directory);
    let ((mut base, mut stream), mut chunks) =
        (begin(directory).await.map_err(failed)?, recipe.base_chunks());
    while let Some(chunk) = chunks.try_next().await? {
        base.write_all(&chunk).await.map_err(failed)?;
        progress.advance(chunk.len());
    }
    let mut database = recipe.base.database;
    let (mut commands, mut out) = (recipe.commands(), select(database));
    while let Some(bytes) = commands.replay(&mut out, &mut database).await? {
        stream.write_all(&out).await.map_err(failed)?;
        out.clear();
        progress.advance(bytes);
    }
    if database > 0 {
        base.flush().await.map_err(failed)?;
        base.seek(io::SeekFrom::End(-END_BYTES)).await.map_err(failed)?;
        base.write_all(&end_of_base(database)).await.map_err(failed)?;
    }
    finish(base, b"").await.map_err(failed)?;
    finish(stream, &marks::clear_in_file()).await.map_err(failed)?;
    Ok(commands.fields)
}

/// A server with too few databases runs the stream in the wrong one, but refuses a base that selects one that it lacks.
/// So the base selects the highest one, and ends without a checksum.
fn end_of_base(database: u32) -> Vec<u8> {
    [&[0xfe, 0x80][..], &database.to_be_bytes(), &[0xff], &[0; 8]].concat()
}

/// The base and the stream of a new directory.
async fn begin(partial: &Path) -> io::Result<(File, File)> {
    remove(partial).await?;
    DirBuilder::new().recursive(true).mode(0o700).create(partial).await?;
    Ok((File::create(partial.join(BASE)).await?, File::create(partial.join(STREAM)).await?))
}

async fn publish(directory: &Path) -> io::Result<()> {
    let manifest = format!("file {BASE} seq 1 type b\nfile {STREAM} seq 1 type i\n");
    let (partial, complete) = (directory.join(PARTIAL), directory.join(COMPLETE));
    finish(File::create(partial.join("appendonly.aof.manifest")).await?, manifest.as_bytes()).await?;
    File::open(&partial).await?.sync_all().await?;
    // A server without `appendonly yes` would load it.
    fs::remove_file(directory.join("dump.rdb")).await.or_else(unless_missing)?;
    remove(&complete).await?;
    fs::rename(&partial, &complete).await?;
    File::open(directory).await?.sync_all().await
}

async fn finish(mut file: File, end: &[u8]) -> io::Result<()> {
    file.write_all(end).await?;
    // Only this reports an error of the last write.
    file.flush().await?;
    file.sync_all().await
}

async fn remove(directory: &Path) -> io::Result<()> {
    fs::remove_dir_all(directory).await.or_else(unless_missing)
}

fn unless_missing(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

fn failed(path: &Path) -> impl Fn(io::Error) -> Error + Copy {
    move |error| Error::Failed(format!("cannot write {}: {error}", path.display()))
}
