//! `backup-role`. The imitation of S3 also plays the services that give credentials, and the variables of all of them name it.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tests::process::bucket::{Reply, Request};

use super::s3::{Site, log_of, wait_for};

const ROLES: [&str; 3] = ["instance", "container", "web-identity"];
const ROLE_PATH: &str = "/latest/meta-data/iam/security-credentials/";
const ROLE_ARN: &str = "arn:aws:iam::1:role/backups";
const POD_TOKEN: &str = "token-of-the-pod";

/// The `lines` override the variables. An empty value also hides the one of the environment.
fn site(role: &str, lines: &str) -> Site {
    let mut site = Site::new();
    site.options.extend(["--backup-role".into(), role.into()]);
    let (url, token_file) = (site.bucket.url(), site.file("token"));
    fs::write(&token_file, format!("{POD_TOKEN}\n")).expect("written");
    let token_file = token_file.display();
    site.set_variables(&format!(
        "AWS_EC2_METADATA_SERVICE_ENDPOINT={url}/
         AWS_EC2_METADATA_DISABLED=
         AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=
         AWS_CONTAINER_CREDENTIALS_FULL_URI={url}/container
         AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={token_file}
         AWS_ENDPOINT_URL_STS={url}/sts
         AWS_WEB_IDENTITY_TOKEN_FILE={token_file}
         AWS_ROLE_ARN={ROLE_ARN}
         {lines}"
    ));
    site
}

/// The answer of the service for `role`, which gives the key `id`.
fn grant(role: &str, request: &Request, id: &str) -> Reply {
    let fields = [
        ("AccessKeyId", id),
        ("SecretAccessKey", "secret"),
        ("Token", "session"),
        ("SessionToken", "session"),
        ("Expiration", "2999-01-01T00:00:00Z"),
    ];
    let json = fields.map(|(name, value)| format!("{name:?}: {value:?}"));
    let json = format!("{{{}}}", json.join(", "));
    let xml = fields.map(|(name, value)| format!("<{name}>{value}</{name}>"));
    let has_session = request.header("x-aws-ec2-metadata-token") == "of-metadata";
    let says = |name: &str, value: &str| request.query.get(name).is_some_and(|said| said == value);
    let text = match (role, request.method.as_str(), request.path.as_str()) {
        ("instance", "PUT", "/latest/api/token") => "of-metadata".to_owned(),
        ("instance", "GET", ROLE_PATH) if has_session => "backups\n".to_owned(),
        ("instance", "GET", path) if has_session && path == format!("{ROLE_PATH}backups") => json,
        ("container", "GET", "/container") if request.header("authorization") == POD_TOKEN => json,
        ("web-identity", "POST", "/sts")
            if says("WebIdentityToken", POD_TOKEN) && says("RoleArn", ROLE_ARN) =>
        {
            xml.concat()
        }
        _ => return Reply::Refuse(403, "AccessDenied"),
    };
    Reply::Text(200, text)
}

fn is_for_bucket(request: &Request) -> bool {
    request.path.starts_with("/bucket")
}

#[test]
fn each_role_backs_up_and_restores_and_is_renewed_when_it_expires() {
    for role in ROLES {
        let site = site(role, "");
        let (mut generation, mut outage) = (0, Some(Reply::Refuse(503, "Busy")));
        site.bucket.set_rule(move |request| {
            let id = format!("id-{generation}");
            if !is_for_bucket(request) {
                return outage.take().unwrap_or_else(|| grant(role, request, &id));
            }
            if generation == 0 && request.path.contains("/parts/") {
                generation += 1;
            } else if request.is_signed_by(&id)
                && request.header("x-amz-security-token") == "session"
            {
                return Reply::Serve;
            }
            Reply::Refuse(400, "ExpiredToken")
        });
        site.fill();
        site.assert_restores();
    }
}

#[test]
fn a_container_may_have_its_token_in_a_variable() {
    let lines = format!(
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=
         AWS_CONTAINER_AUTHORIZATION_TOKEN={POD_TOKEN}"
    );
    let site = site("container", &lines);
    site.bucket
        .set_rule(|request| match is_for_bucket(request) {
            true => Reply::Serve,
            false => grant("container", request, "id"),
        });
    wait_for(&site.start(&[]), "backup_status", "ok");
}

#[test]
fn no_service_is_asked_unless_the_directive_names_it_and_its_variables_are_set() {
    let cases = [
        ("none", "", "set AWS_ACCESS_KEY_ID"),
        ("instance", "AWS_EC2_METADATA_DISABLED=true", "forbids"),
        ("container", "AWS_CONTAINER_CREDENTIALS_FULL_URI=", "needs"),
        ("web-identity", "AWS_ROLE_ARN=", "needs"),
    ];
    for (role, lines, reason) in cases {
        let (site, requests) = (site(role, lines), Arc::new(AtomicUsize::new(0)));
        let counter = Arc::clone(&requests);
        site.bucket.set_rule(move |_| {
            counter.fetch_add(1, Ordering::SeqCst);
            Reply::Refuse(403, "AccessDenied")
        });
        site.assert_task_fails(&["list"], reason);
        assert_eq!(requests.load(Ordering::SeqCst), 0, "{role}");
    }
}

#[test]
fn a_service_that_gives_no_credentials_shows_in_the_status() {
    let site = site("instance", "");
    site.bucket
        .set_rule(|request| match request.method == "PUT" {
            true => Reply::Text(200, "of-metadata".into()),
            false => Reply::Text(404, String::new()),
        });
    let server = site.start(&[]);
    wait_for(
        &server,
        "backup_problem",
        "the instance's role is not found",
    );
    site.bucket
        .set_rule(|request| grant("instance", request, "no\nword"));
    wait_for(&server, "backup_problem", "no valid AccessKeyId");
    site.bucket
        .set_rule(|request| match is_for_bucket(request) {
            true => Reply::Serve,
            false => grant("instance", request, "hidden-id"),
        });
    wait_for(&server, "backup_status", "ok");
    assert!(!log_of(&server).contains("hidden-id"));
}

#[test]
fn a_refused_token_is_sent_again_but_not_for_long() {
    let site = site("web-identity", "");
    let refuse_first = |mut codes: Vec<&'static str>| {
        site.bucket.set_rule(move |request| match codes.pop() {
            Some(code) => Reply::Refuse(400, code),
            None if is_for_bucket(request) => Reply::Serve,
            None => grant("web-identity", request, "id"),
        });
    };
    refuse_first(Vec::new());
    site.fill();
    refuse_first(vec![
        "InvalidIdentityToken",
        "ExpiredTokenException",
        "ThrottlingException",
    ]);
    site.task(&["check"]).expect("the refusals pass");
    refuse_first(vec!["InvalidIdentityToken"; 7]);
    site.assert_task_fails(&["check"], "InvalidIdentityToken");
}
