//! The login at a receiver, and the operator's other headers.

use super::Keys;
use crate::section::{ValueError, string};
use crate::text;
use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use std::path::Path;

/// A second value would break the request.
const OWN: [&str; 5] = ["host", "connection", "content-length", "transfer-encoding", "primacy-signature"];

pub(super) fn read(keys: &Keys<'_>) -> HeaderMap {
    let mut headers = keys.secret_file("headers_file", from_file).unwrap_or_default();
    if login(keys).is_some_and(|login| headers.insert(AUTHORIZATION, login).is_some()) {
        let reason = "it has Authorization, and the webhook has a login too";
        keys.section.wrong("headers_file", ValueError::new(reason, "remove one of the two"));
    }
    headers
}

fn login(keys: &Keys<'_>) -> Option<HeaderValue> {
    for (has, lacks) in [("username", "password_file"), ("password_file", "username")] {
        if keys.has(has) && !keys.has(lacks) {
            keys.section.wrong(lacks, ValueError::new("it is missing", format!("add it, or remove {has}")));
        }
    }
    keys.exclude("username", "token_file");
    let username = keys.section.optional("username", |v| match string(v, "a name", "\"primacy\"")? {
        name if name.contains(':') => Err(ValueError::new("it has a colon", "write the name alone")),
        name => Ok(name.to_owned()),
    });
    match (username.zip(keys.secret("password_file")), keys.secret("token_file")) {
        (Some((username, password)), _) => {
            let login = BASE64_STANDARD.encode(format!("{username}:{}", password.expose()));
            sensitive(&format!("Basic {login}"))
        }
        (None, token) => sensitive(&format!("Bearer {}", token?.expose())),
    }
}

fn from_file(file: &Path) -> Result<HeaderMap, ValueError> {
    let (file_name, mut headers) = (file.display().to_string(), HeaderMap::new());
    let text = text::read(file, &file_name)?;
    let lines = (1..).zip(text.lines().map(str::trim));
    for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let wrong =
            |what: &str, remedy| ValueError::new(format!("line {number} of {file_name} {what}"), remedy);
        let header = line
            .split_once(':')
            .and_then(|(name, value)| name.trim().parse::<HeaderName>().ok().zip(sensitive(value.trim())));
        let (name, value) = header.ok_or_else(|| wrong("is no header", "write it as Name: value"))?;
        if OWN.contains(&name.as_str()) {
            return Err(wrong(&format!("sets {name}, as Primacy does itself"), "remove that line"));
        }
        headers.try_append(name, value).map_err(|_| wrong("is one header too many", "remove some"))?;
    }
    Ok(headers)
}

fn sensitive(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}
