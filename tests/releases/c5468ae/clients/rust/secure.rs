//! A broker of its own, with TLS, tokens and grants.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use kelda_client::v1::{self, ErrorReason, LogRecord, Operation, ResourceKind};
use kelda_client::{Auth, Client, Error, Identity, Options, RecordValue as _, Tls, Token};

use crate::{create, read, reason};

struct Broker {
    folder: PathBuf,
    node: Child,
    address: String,
}

pub fn binary() -> PathBuf {
    std::env::var_os("TEST_KELDA_BINARY")
        .expect("a binary")
        .into()
}

fn command(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(binary());
    command
        .args(arguments.split(' '))
        .current_dir(folder)
        .env_clear()
        .stderr(Stdio::null());
    command
}

impl Broker {
    fn start() -> std::io::Result<Self> {
        let folder = std::env::temp_dir().join(format!("kelda-release-{}", std::process::id()));
        std::fs::create_dir(&folder)?;
        for step in [
            "init secrets --host localhost --no-context",
            "secrets client-cert secrets reader --out-dir .",
        ] {
            assert!(command(&folder, step).output()?.status.success(), "{step}");
        }
        let serve = "serve --secrets secrets --ephemeral --port 0 --cluster-port 0";
        let mut node = command(&folder, serve).stdout(Stdio::piped()).spawn()?;
        let mut ready = String::new();
        BufReader::new(node.stdout.as_mut().expect("piped")).read_line(&mut ready)?;
        let address = ready.trim().trim_start_matches("ready ").into();
        Ok(Self {
            folder,
            node,
            address,
        })
    }

    async fn client(
        &self,
        token: Option<Token>,
        identity: Option<Identity>,
    ) -> Result<Client, Error> {
        let ca_file = Some(self.folder.join("secrets/ca.crt"));
        let tls = Some(Tls {
            ca_file,
            identity,
            server_name: Some("localhost".into()),
        });
        Client::connect(Options {
            servers: vec![self.address.clone()],
            tls,
            token,
            ..Default::default()
        })
        .await
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = (
            self.node.kill(),
            self.node.wait(),
            std::fs::remove_dir_all(&self.folder),
        );
    }
}

fn on_orders(operation: Operation) -> v1::Permission {
    v1::Permission {
        operation: operation.into(),
        resource_kind: ResourceKind::Topic.into(),
        name: "orders".into(),
        ..Default::default()
    }
}

pub async fn all() -> Result<(), Error> {
    let broker = Broker::start().expect("it starts");
    let admin_token = Token::File(broker.folder.join("secrets/operator/admin.token"));
    let admin = broker.client(Some(admin_token), None).await?;
    create(&admin, "orders", None).await?;
    let auth: Auth = admin.auth();
    let permissions = vec![on_orders(Operation::Produce)];
    let request = v1::CreateTokenRequest {
        principal: "writer".into(),
        permissions,
        ..Default::default()
    };
    let secret = auth.create_token(request).await?.secret;
    let permission = Some(on_orders(Operation::Consume));
    let grants = vec![v1::Grant {
        principal: "cert:reader".into(),
        permission,
        ..Default::default()
    }];
    assert_eq!(auth.add_grants(grants.clone()).await?, grants);
    assert_eq!(auth.list_grants("cert:reader").await?, grants);

    let nobody = async {
        broker
            .client(None, None)
            .await?
            .topics()
            .get("orders")
            .await
    };
    assert_eq!(reason(nobody.await), Some(ErrorReason::CredentialsMissing));
    let writer = broker.client(Some(Token::Text(secret)), None).await?;
    assert_eq!(writer.auth().who_am_i().await?.principal, "token:writer");
    let producer = writer.producer("orders", Default::default()).await?;
    producer.send(LogRecord::from_text("secret")).await?.await?;
    producer.close().await?;
    assert_eq!(
        reason(writer.topics().delete("orders").await),
        Some(ErrorReason::PermissionDenied)
    );
    let identity = Identity {
        certificate_file: broker.folder.join("reader.crt"),
        key_file: broker.folder.join("reader.key"),
    };
    let reader = broker.client(None, Some(identity)).await?;
    assert_eq!(read(&reader, "orders", "").await?[0].text()?, "secret");

    let check = v1::CheckPermissionRequest {
        principal: "cert:reader".into(),
        permission: Some(on_orders(Operation::Consume)),
        ..Default::default()
    };
    let pages = auth.export_access().await?;
    assert_eq!(auth.remove_grants(grants.clone()).await?, grants);
    assert!(!auth.check_permission(check.clone()).await?.allowed);
    for page in pages {
        auth.import_access(page).await?;
    }
    assert!(
        admin
            .auth_service()
            .check_permission(check)
            .await
            .expect("an answer")
            .get_ref()
            .allowed
    );
    let id = auth.list_tokens("token:writer").await?.remove(0).id;
    let target = Some(v1::revoke_tokens_request::Target::Id(id.clone()));
    assert_eq!(
        auth.revoke_tokens(v1::RevokeTokensRequest {
            target,
            ..Default::default()
        })
        .await?,
        [id]
    );
    assert_eq!(
        reason(writer.auth().who_am_i().await),
        Some(ErrorReason::CredentialsRevoked)
    );
    Ok(())
}
