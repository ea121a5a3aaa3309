//! The URL of a store, and the client that it stands for.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fmt};

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};
use reqwest::Url;
use warlock_admin::shared::Failure;
use warlock_errors::ErrorCode;

/// Requests that fail with 5xx, 429 or a broken connection are repeated with a growing pause.
const RETRIES_MAX: usize = 8;
const RETRY_TIME_MAX: Duration = Duration::from_secs(20);

/// The timeouts of a download. Many downloads share one link, so only a stalled one is aborted.
const DOWNLOAD_TIMEOUTS: [(ClientConfigKey, &str); 2] =
    [(ClientConfigKey::Timeout, "1h"), (ClientConfigKey::ReadTimeout, "30s")];

/// Where an archive is.
#[derive(Clone, Debug)]
pub(crate) struct Location {
    url: Url,
    kind: Kind,
}

#[derive(Clone, Debug)]
enum Kind {
    Amazon,
    Google,
    Azure,
    Folder(PathBuf),
}

/// The main use of a store client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Upload,
    Download,
}

impl Location {
    /// Parses the URL of a store. No error repeats the text, which may contain a password.
    pub(crate) fn parse(text: &str) -> Result<Self, Failure> {
        let invalid = |why| {
            Failure::new(ErrorCode::InvalidUsage, format!("the URL of the store {why}")).advise(
                "Write s3://BUCKET/FOLDER, gs://BUCKET/FOLDER, az://CONTAINER/FOLDER, or \
                 file:///FOLDER with three slashes. Credentials go into the store's variables.",
            )
        };
        let url = Url::parse(text).map_err(|_| invalid("is no URL"))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(invalid("has credentials"));
        } else if url.query().is_some() || url.fragment().is_some() || url.port().is_some() {
            return Err(invalid("has a port, a ? or a #"));
        }
        let kind = match url.scheme() {
            "file" => Kind::Folder(url.to_file_path().map_err(|()| invalid("has a host"))?),
            "s3" | "gs" | "az" if !url.has_host() => return Err(invalid("names no bucket")),
            "s3" => Kind::Amazon,
            "gs" => Kind::Google,
            "az" => Kind::Azure,
            _ => return Err(invalid("has an unknown scheme")),
        };
        Ok(Self { url, kind })
    }

    /// The directory, if the store is one.
    pub(crate) fn directory(&self) -> Option<&Path> {
        if let Kind::Folder(path) = &self.kind { Some(path) } else { None }
    }

    /// The variables of this process that configure the store's client.
    pub(crate) fn variables(&self) -> Vec<(String, String)> {
        const OF_NETWORK: [&str; 5] =
            ["HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"];
        let prefix = match self.kind {
            Kind::Amazon => "AWS_",
            Kind::Google => "GOOGLE_",
            Kind::Azure => "AZURE_",
            Kind::Folder(_) => return Vec::new(),
        };
        let all = env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        all.filter(|(name, _)| {
            name.starts_with(prefix) || OF_NETWORK.iter().any(|it| name.eq_ignore_ascii_case(it))
        })
        .collect()
    }

    /// Whether a variable has credentials. Otherwise the client queries the cloud's metadata
    /// service.
    pub(super) fn has_credentials(&self) -> bool {
        let is_secret = |name: &str| {
            ["KEY", "TOKEN", "CREDENTIALS", "ACCOUNT"].iter().any(|it| name.contains(it))
        };
        self.directory().is_some() || self.variables().iter().any(|(name, _)| is_secret(name))
    }

    /// A client whose paths begin at the archive. It sends no request.
    pub(super) fn client(&self, purpose: Purpose) -> object_store::Result<Arc<dyn ObjectStore>> {
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIME_MAX,
            ..<_>::default()
        };
        let mut options = Vec::from(DOWNLOAD_TIMEOUTS);
        options.retain(|_| purpose == Purpose::Download);
        // An endpoint that is written with http:// needs no second permission.
        let is_http = |(name, value): &(String, String)| {
            name.contains("ENDPOINT") && value.starts_with("http://")
        };
        options.extend(
            self.variables().iter().any(is_http).then_some((ClientConfigKey::AllowHttp, "true")),
        );
        let prefix = || object_store::path::Path::from_url_path(self.url.path());
        macro_rules! client {
            ($builder:ident, $key:ident) => {{
                let builder = $builder::from_env().with_url(self.url.as_str()).with_retry(retry);
                let builder = options
                    .into_iter()
                    .fold(builder, |it, (key, value)| it.with_config($key::Client(key), value));
                Arc::new(PrefixStore::new(builder.build()?, prefix()?))
            }};
        }
        Ok(match &self.kind {
            Kind::Amazon => client!(AmazonS3Builder, AmazonS3ConfigKey),
            Kind::Google => client!(GoogleCloudStorageBuilder, GoogleConfigKey),
            Kind::Azure => client!(MicrosoftAzureBuilder, AzureConfigKey),
            Kind::Folder(path) => {
                Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true))
            }
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.url.as_str().trim_end_matches('/'))
    }
}
