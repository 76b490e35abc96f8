//! What Kubernetes knows of a StatefulSet, for a report of a bug: its objects, events and logs, without secrets.

use std::fmt::Write;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt};
use serde::Serialize;
use serde_json::Value;

use super::KubeError;
use super::admin::{Admin, insist, selector_of};

/// Newest lines of each container's log.
const LOG_LINES_MAX: i64 = 20_000;
/// Bytes of them. Longer logs lose their end.
const LOG_BYTES_MAX: i64 = 8 << 20;
/// The annotation in which `kubectl apply` keeps the object as it was given, secrets included.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// What a container may be told on a command line, passwords included.
const COMMANDS: [&str; 6] =
    ["command", "args", "lifecycle", "startupProbe", "livenessProbe", "readinessProbe"];
const LEFT_OUT: &str = "(left out)";

/// One file of a report.
#[derive(Debug)]
pub struct Finding {
    /// Its name, without folders.
    pub file: String,
    /// Its text, or why there is none.
    pub text: Result<String, KubeError>,
}

impl Admin {
    /// What there is about the StatefulSet `name`: the object, its pods and volume claims, events, and the logs of all
    /// containers, those of the previous ones included.
    pub async fn findings(&self, name: &str) -> Vec<Finding> {
        let sets: Api<StatefulSet> = self.api();
        let set = match insist(|| sets.get(name)).await {
            Ok(set) => set,
            Err(error) => return vec![finding("statefulset.json", Err(error))],
        };
        let parameters = ListParams::default().labels(&selector_of(&set));
        let (pods, claims): (Api<Pod>, Api<PersistentVolumeClaim>) = (self.api(), self.api());
        let found = insist(|| pods.list(&parameters)).await.map(|list| list.items);
        let claims = insist(|| claims.list(&parameters)).await.map(|list| list.items);
        let mut findings = vec![
            finding("statefulset.json", Ok(json(&set))),
            finding("claims.json", claims.map(|claims| json(&claims))),
            finding("events.txt", self.events_of(name).await),
        ];
        let running = found.as_ref().map_or(Vec::new(), Clone::clone);
        findings.push(finding("pods.json", found.map(|pods| json(&pods))));
        for pod in &running {
            findings.extend(self.logs_of(&pods, pod).await);
        }
        findings
    }

    /// One line for each event about the StatefulSet, its pods and its volume claims.
    async fn events_of(&self, name: &str) -> Result<String, KubeError> {
        let events: Api<Event> = self.api();
        let all = ListParams::default();
        let found = insist(|| events.list(&all)).await?;
        let is_about =
            |event: &&Event| event.involved_object.name.as_deref().is_some_and(|of| of.contains(name));
        let mut lines: Vec<String> = found.iter().filter(is_about).map(line).collect();
        lines.sort();
        Ok(lines.concat())
    }

    async fn logs_of(&self, pods: &Api<Pod>, pod: &Pod) -> Vec<Finding> {
        let name = pod.name_any();
        let spec = pod.spec.iter();
        let containers =
            spec.flat_map(|spec| spec.containers.iter().chain(spec.init_containers.iter().flatten()));
        let mut findings = Vec::new();
        for container in containers {
            for previous in [false, true] {
                let parameters = LogParams {
                    container: Some(container.name.clone()),
                    previous,
                    tail_lines: Some(LOG_LINES_MAX),
                    limit_bytes: Some(LOG_BYTES_MAX),
                    timestamps: true,
                    ..LogParams::default()
                };
                let text = insist(|| pods.logs(&name, &parameters)).await;
                // A container that never restarted has no previous log.
                if previous && text.as_ref().is_err_and(|error| error.code() == Some(400)) {
                    continue;
                }
                let which = if previous { ".previous" } else { "" };
                findings.push(finding(&format!("{name}.{}{which}.log", container.name), text));
            }
        }
        findings
    }
}

fn finding(file: &str, text: Result<String, KubeError>) -> Finding {
    Finding { file: file.to_owned(), text }
}

fn line(event: &Event) -> String {
    let mut line = String::new();
    let moment = event.last_timestamp.as_ref().map(|time| time.0.to_string());
    let moment = moment.or_else(|| event.event_time.as_ref().map(|time| time.0.to_string()));
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let (kind, name) = (text(&event.involved_object.kind), text(&event.involved_object.name));
    let (moment, count) = (moment.unwrap_or_default(), event.count.unwrap_or(1));
    let (level, reason, message) = (text(&event.type_), text(&event.reason), text(&event.message));
    writeln!(line, "{moment} {level} {kind}/{name} {reason} ({count}): {message}")
        .expect("writing to a string cannot fail");
    line
}

/// An object as it may be shown to others.
fn json(object: &impl Serialize) -> String {
    let mut value = serde_json::to_value(object).expect("objects of Kubernetes have only string keys");
    leave_secrets_out(&mut value);
    serde_json::to_string_pretty(&value).expect("a JSON value can be written")
}

/// Takes out what may hold a secret: values of variables that are not kuberaft's own, the command lines of other
/// programs, and copies of the object.
fn leave_secrets_out(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(leave_secrets_out),
        Value::Object(fields) => {
            fields.remove("managedFields");
            fields.remove(LAST_APPLIED);
            let is_other_program =
                fields.contains_key("image") && fields.get("name").is_some_and(|name| name != "kuberaft");
            if is_other_program {
                fields.retain(|name, _| !COMMANDS.contains(&name.as_str()));
            }
            let variables = fields.get_mut("env").and_then(Value::as_array_mut).into_iter().flatten();
            for variable in variables.filter(|variable| !is_own(variable)) {
                if let Some(value) = variable.get_mut("value") {
                    *value = LEFT_OUT.into();
                }
            }
            fields.values_mut().for_each(leave_secrets_out);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Kuberaft's own variables name files, addresses and limits, and no secret.
fn is_own(variable: &Value) -> bool {
    variable.get("name").and_then(Value::as_str).is_some_and(|name| name.starts_with("KUBERAFT_"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_left_out() {
        let mut pod = json!({
            "metadata": {
                "name": "kv-0",
                "managedFields": [{"manager": "secret"}],
                "annotations": {LAST_APPLIED: "secret", "kuberaft.io/chart-replica-count": "3"},
            },
            "spec": {
                "containers": [
                    {"name": "kuberaft", "image": "kuberaft", "args": ["serve"], "env": [
                        {"name": "KUBERAFT_DISCOVERY", "value": "kube"},
                        {"name": "AWS_SECRET_ACCESS_KEY", "value": "secret"},
                        {"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "of", "key": "it"}}},
                    ]},
                    {"name": "proxy", "image": "proxy", "args": ["--password=secret"], "command": ["secret"],
                        "livenessProbe": {"exec": {"command": ["ping", "secret"]}}},
                ],
            },
        });
        leave_secrets_out(&mut pod);
        let text = pod.to_string();
        assert!(!text.contains("secret\"") && !text.contains("=secret"), "{text}");
        let containers = &pod["spec"]["containers"];
        assert_eq!(containers[0]["args"], json!(["serve"]));
        assert_eq!(containers[0]["env"][0]["value"], "kube");
        assert_eq!(containers[0]["env"][1]["value"], LEFT_OUT);
        assert_eq!(containers[0]["env"][2]["valueFrom"]["secretKeyRef"]["key"], "it");
        assert_eq!(pod["metadata"]["annotations"], json!({"kuberaft.io/chart-replica-count": "3"}));
    }
}
