//! What each node says of itself.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use kuberaft_client::client::{Client, ClientError, Endpoint};
use kuberaft_client::tls::Connector;
use serde_json::Value;
use tokio::time::timeout;

use super::super::CliError;
use super::super::client::ClientFlags;
use super::archive::{Archive, plain_name};

/// A file of the report, and the request whose answer it holds. None of them has keys or values.
const ANSWERS: [(&str, &str); 8] = [
    ("status.json", "/v1/status"),
    ("members.json", "/v1/members"),
    ("alarms.json", "/v1/alarms"),
    ("cluster.json", "/v1/cluster"),
    ("livez.txt", "/livez?verbose"),
    ("readyz.txt", "/readyz?verbose"),
    ("metrics.txt", "/metrics"),
    ("events.txt", "/v1/events"),
];
/// Longest answer; what follows is dropped.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The stream of events does not end. It is complete once nothing has come for so long.
const SILENCE: Duration = Duration::from_millis(500);

/// Files, and why others are missing.
struct NodeAnswers {
    folder: String,
    files: Vec<(&'static str, Result<Bytes, String>)>,
}

/// Adds the answers of all endpoints.
pub(super) async fn ask_all(flags: &ClientFlags, archive: &mut Archive) -> Result<(), CliError> {
    let tls = flags.endpoints.connector()?;
    let endpoints = flags.endpoints.all()?;
    let asked = endpoints.iter().map(|endpoint| ask(endpoint, tls.as_ref(), flags.timeout.0));
    for (at, NodeAnswers { folder, files }) in join_all(asked).await.into_iter().enumerate() {
        // Two nodes may say that they have the same name.
        let folder = format!("nodes/{}-{folder}", at + 1);
        if let Some((_, Err(why))) = files.first() {
            archive.miss(&folder, why);
            continue;
        }
        for (file, answer) in files {
            let path = format!("{folder}/{file}");
            match answer {
                Ok(bytes) => archive.add(&path, &bytes)?,
                Err(why) => archive.miss(&path, &why),
            }
        }
    }
    Ok(())
}

async fn ask(endpoint: &Endpoint, tls: Option<&Connector>, longest: Duration) -> NodeAnswers {
    let mut folder = plain_name(&endpoint.address.to_string());
    let mut files = Vec::new();
    for (file, target) in ANSWERS {
        let asked = timeout(longest, request(endpoint, tls, target)).await;
        let answer = match asked {
            Ok(Ok(body)) => Ok(read(body, if target == "/v1/events" { SILENCE } else { longest }).await),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_elapsed) => Err(format!("no response within {longest:?}")),
        };
        let is_silent = answer.is_err() && files.is_empty();
        if let Ok(bytes) = &answer
            && let Ok(status) = serde_json::from_slice::<Value>(bytes)
            && let Some(name) = status.get("name").and_then(Value::as_str)
        {
            folder = plain_name(name);
        }
        files.push((file, answer));
        if is_silent {
            break;
        }
    }
    NodeAnswers { folder, files }
}

/// The body of the answer. A node that is not ready says so with another status than 200, and that is of interest, too.
async fn request(
    endpoint: &Endpoint,
    tls: Option<&Connector>,
    target: &'static str,
) -> Result<Incoming, ClientError> {
    let tls = tls.filter(|_| endpoint.is_tls);
    // One connection each: that of the events is left with a part of the answer unread.
    let mut client = Client::connect_with(&endpoint.address.to_string(), tls).await?;
    // From the first event that is kept.
    let request = Request::get(target).header("Last-Event-ID", "0").body(Full::default());
    let response = client.send(request.expect("the targets above are valid")).await?;
    match response.status() {
        StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE => Ok(response.into_body()),
        status => Err(ClientError::Unexpected {
            status: status.as_u16(),
            what: format!("the response to {target}"),
        }),
    }
}

/// What comes until the end, or until nothing comes for `silence`.
async fn read(mut body: Incoming, silence: Duration) -> Bytes {
    let mut bytes = Vec::new();
    while let Ok(Some(Ok(frame))) = timeout(silence, body.frame()).await {
        if let Ok(data) = frame.into_data() {
            bytes.extend_from_slice(&data[..data.len().min(ANSWER_BYTES_MAX - bytes.len())]);
        }
        if bytes.len() == ANSWER_BYTES_MAX {
            break;
        }
    }
    bytes.into()
}
