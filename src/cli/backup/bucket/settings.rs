//! Reads a bucket's URL and the `AWS_*` variables.
//!
//! Credentials come only from the variables, or from a file that a variable names. Nothing asks a
//! metadata service.

use std::path::{Path, PathBuf};

use rusty_s3::{Credentials, UrlStyle};

use crate::json::read_input;

/// The longest prefix, in bytes. A whole key may have 1,024.
const PREFIX_BYTES_MAX: usize = 900;

/// A URL `s3://BUCKET/PREFIX`.
#[derive(Debug, Clone)]
pub(crate) struct BucketUrl {
    name: String,
    prefix: String,
}

impl BucketUrl {
    /// Reads the text after `s3://`.
    pub(crate) fn read(text: &str) -> Result<BucketUrl, &'static str> {
        let (name, prefix) = text.split_once('/').unwrap_or((text, ""));
        let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b".-_".contains(&it);
        if !(3..=255).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return Err("s3:// must be followed by a bucket's name. A host belongs into \
                        AWS_ENDPOINT_URL, and a key into AWS_ACCESS_KEY_ID");
        }
        let parts = Vec::from_iter(prefix.split('/').filter(|part| !part.is_empty()));
        let is_odd = |it: char| it.is_control() || it == '?';
        if parts.iter().any(|part| matches!(*part, "." | "..") || part.contains(is_odd))
            || prefix.len() > PREFIX_BYTES_MAX
        {
            return Err("the prefix must have at most 900 bytes, and no `?`, `./` or `../`");
        }
        Ok(BucketUrl { name: name.to_owned(), prefix: parts.join("/") })
    }

    pub(crate) fn path(&self) -> PathBuf {
        format!("s3://{}/{}", self.name, self.prefix).into()
    }

    /// Returns the bucket at the endpoint and in the region that the variables name.
    pub(super) fn locate(&self) -> Result<rusty_s3::Bucket, String> {
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let names = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
        let custom = names.into_iter().find_map(variable);
        let is_in_host = match variable("AWS_VIRTUAL_HOSTED_STYLE_REQUEST") {
            Some(choice) => choice == "1" || choice.eq_ignore_ascii_case("true"),
            // AWS's certificate does not cover a bucket's name with a dot.
            None => custom.is_none() && !self.name.contains(['.', '_']),
        };
        let style = if is_in_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let endpoint = custom.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let endpoint = format!("{}/", endpoint.trim_end_matches('/')).parse().ok();
        let bucket = |url| rusty_s3::Bucket::new(url, style, self.name.clone(), region).ok();
        let rule = "AWS_ENDPOINT_URL must be like https://s3.example.com, and AWS_REGION like \
                    eu-central-1";
        endpoint.and_then(bucket).ok_or_else(|| rule.to_owned())
    }
}

/// Returns a variable without the line break that a secret often has.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
}

/// Returns the present credentials. Each request reads their file again, so they can be renewed.
pub(super) fn credentials() -> Result<Credentials, String> {
    if let Some(found) = credentials_of(variable) {
        return Ok(found);
    }
    let profile = variable("AWS_PROFILE");
    let usual = || Some(format!("{}/.aws/credentials", profile.as_ref().and(variable("HOME"))?));
    let Some(file) = variable("AWS_SHARED_CREDENTIALS_FILE").or_else(usual) else {
        return Err(
            "there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                    AWS_PROFILE. The role of a machine or pod is not used"
                .to_owned(),
        );
    };
    let text = read_input(Path::new(&file)).map_err(|error| error.to_string())?;
    let heading = format!("[{}]", profile.as_deref().unwrap_or("default"));
    let value = |name: &str| {
        let lines = text.lines().map(str::trim).skip_while(|it| !it.starts_with(&heading)).skip(1);
        let mut pairs =
            lines.take_while(|it| !it.starts_with('[')).filter_map(|it| it.split_once('='));
        let (_, value) = pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
        value.split_whitespace().next().map(str::to_owned)
    };
    credentials_of(value).ok_or_else(|| {
        format!("{file} has no aws_access_key_id and aws_secret_access_key under {heading}")
    })
}

/// Returns whether the credentials come from the variables, which only a restart can change.
pub(super) fn has_fixed_credentials() -> bool {
    credentials_of(variable).is_some()
}

fn credentials_of(value: impl Fn(&str) -> Option<String>) -> Option<Credentials> {
    let id = value("AWS_ACCESS_KEY_ID")?;
    let secret = value("AWS_SECRET_ACCESS_KEY")?;
    Some(match value("AWS_SESSION_TOKEN") {
        Some(token) => Credentials::new_with_token(id, secret, token),
        None => Credentials::new(id, secret),
    })
}
