//! Publishes to a real registry on loopback and to a stand-in for GitHub, and fetches everything back.

mod github;

use std::{
    env, fs,
    net::TcpStream,
    process::{Command, Output},
};

use serde_json::json;
use sextant_testkit::{Process, free_address, needs, program};
use tempfile::TempDir;

use self::github::GitHub;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const PASSWORD: &str = "test-password";
/// The user `me` with [`PASSWORD`].
const HTPASSWD: &str = "me:$2b$04$gAN.wAs0DIkQzcP9mSvbzeYpxYgwmkvehDcIPvZGtn2p8oPLbQVj6";
const PUBLISH: &str =
    r#""$XTASK" publish --tag v$VERSION --registry $REGISTRY/Owner --plain-http --dir dist"#;
const IMAGE: &str = "docker://$REGISTRY/owner/sextant:$VERSION";
/// Passes this machine's packages off as those of both architectures.
const RELABEL: &str = "mkdir dist image; tar -C image -xf built/*.oci.tar
    for names in x86_64:amd64 aarch64:arm64; do
        stem=dist/sextant-$VERSION-linux-${names%:*}
        cp built/*.tar.gz $stem.tar.gz; cp built/*.deb $stem.deb
        umoci config --image image:$VERSION --architecture ${names#*:}; tar -C image -cf $stem.oci.tar .
    done";

/// A home directory with packages in `dist`, and an empty registry to which skopeo is logged in.
struct Publisher {
    _registry: Process,
    address: String,
    home: TempDir,
}

impl Publisher {
    fn new() -> Self {
        let home = TempDir::new().unwrap();
        let address = free_address();
        let config = json!({
            "version": "0.1",
            "http": {"addr": address},
            "storage": {"filesystem": {"rootdirectory": home.path().join("registry")}},
            "auth": {"htpasswd": {"realm": "test", "path": "htpasswd"}},
        });
        fs::write(home.path().join("registry.yml"), config.to_string()).unwrap();
        fs::write(home.path().join("htpasswd"), HTPASSWD).unwrap();
        let mut serve = Command::new(program("docker-registry"));
        serve.args(["serve", "registry.yml"]).current_dir(&home);
        let mut registry = Process::logged(&mut serve, &home.path().join("log")).unwrap();
        registry.ready(|| TcpStream::connect(&address)).unwrap();

        let publisher = Self { _registry: registry, address, home };
        // Unlike coreutils on a recent system, this program needs only an old glibc.
        publisher.ok(r#"echo 'int puts(const char *); int main() { puts("runs"); }' | cc -xc -o sextant -"#);
        let mut dist = Command::new(env!("CARGO_BIN_EXE_xtask"));
        dist.args(["dist", "--out=built", "--binary=sextant", "--agent-binary=sextant"]);
        assert!(dist.current_dir(&publisher.home).status().unwrap().success());
        publisher.ok(RELABEL);
        publisher.log_in("skopeo login --tls-verify=false");
        publisher
    }

    fn log_in(&self, command: &str) {
        self.ok(&format!("echo {PASSWORD} | {command} --username me --password-stdin $REGISTRY"));
    }

    /// The tools get a bare environment, so that they find none of the developer's credentials.
    fn run(&self, script: &str) -> Output {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(&self.home).env_clear();
        shell.env("PATH", env::var_os("PATH").unwrap());
        shell.envs(["HOME", "XDG_RUNTIME_DIR"].map(|name| (name, self.home.path())));
        shell.envs([
            ("XTASK", env!("CARGO_BIN_EXE_xtask")),
            ("VERSION", VERSION),
            ("REGISTRY", &self.address),
        ]);
        shell.envs([("GH_HOST", github::HOST), ("GH_TOKEN", PASSWORD), ("GH_NO_UPDATE_NOTIFIER", "1")]);
        let out = shell.output().unwrap();
        assert!(!format!("{out:?}").contains(PASSWORD), "{out:?}");
        out
    }

    #[track_caller]
    fn ok(&self, script: &str) -> String {
        let out = self.run(script);
        assert!(out.status.success(), "{out:?}");
        String::from_utf8(out.stdout).unwrap()
    }

    #[track_caller]
    fn fails(&self, script: &str, error: &str) {
        let out = self.run(script);
        assert!(
            !out.status.success() && String::from_utf8_lossy(&out.stderr).contains(error),
            "{error}: {out:?}"
        );
    }
}

#[needs(
    program = "docker-registry",
    program = "skopeo",
    program = "umoci",
    program = "helm",
    program = "dpkg-shlibdeps",
    program = "gh"
)]
#[test]
fn a_release_survives_failed_attempts_and_is_then_final() {
    let publisher = Publisher::new();
    let github = GitHub::start(&publisher.home.path().join("github"));
    let state = || github.state.lock().unwrap();
    publisher.ok(r#"gh config set http_unix_socket "$HOME/github""#);
    let publish = format!("{PUBLISH} --github owner/sextant");

    publisher.fails(&publish, "cannot push the chart");
    publisher.log_in("helm registry login --plain-http");
    state().refused_asset = Some("SHA256SUMS");
    publisher.fails(&publish, "HTTP 422");
    assert_eq!(state().release.as_ref().unwrap()["draft"], true);
    state().refused_asset = None;
    publisher.ok(&publish);
    assert_eq!(state().release.as_ref().unwrap()["draft"], false);
    publisher.fails(&format!("{publish} --architecture x86_64"), "already released");

    for architecture in ["amd64", "arm64"] {
        let printed = publisher.ok(&format!(
            "mkdir {architecture}; cd {architecture}
            skopeo --override-arch {architecture} copy --quiet --src-tls-verify=false {IMAGE} oci:pulled:it
            skopeo inspect --format '{{{{.Architecture}}}}' oci:pulled:it
            umoci raw unpack --rootless --image pulled:it root; root/usr/bin/sextant"
        ));
        assert_eq!(printed, format!("{architecture}\nruns\n"));
    }

    for (name, content) in &state().assets {
        fs::write(publisher.home.path().join(name), content).unwrap();
    }
    // Three packages for each architecture, and the chart.
    assert_eq!(publisher.ok("sha256sum --check SHA256SUMS").lines().count(), 7);
    let manifests = publisher
        .ok("rm *.tgz; helm pull --plain-http oci://$REGISTRY/owner/charts/sextant --version $VERSION
        sha256sum --check SHA256SUMS; helm template sextant *.tgz --kube-version 1.35");
    let images = manifests.lines().filter_map(|line| line.trim().strip_prefix("image: "));
    let mut images = Vec::from_iter(images.map(|image| image.trim_matches('"')));
    images.dedup();
    assert_eq!(images, [format!("{}/owner/sextant:{VERSION}", publisher.address)]);
}

#[needs(
    program = "docker-registry",
    program = "skopeo",
    program = "umoci",
    program = "helm",
    program = "dpkg-shlibdeps"
)]
#[test]
fn nothing_of_a_faulty_release_is_sent() {
    let publisher = Publisher::new();
    publisher.ok("cp -R dist intact");
    let repack = |change| format!("tar xf *aarch64.tar.gz; {change}; tar czf *aarch64.tar.gz */");
    for (fault, error) in [
        ("VERSION=0.0.1", "needs the tag v"),
        ("rm *aarch64.deb", "aarch64.deb; run `cargo xtask dist`"),
        ("cp *x86_64.oci.tar *aarch64.oci.tar", "has an image for amd64"),
        (&repack("rm */sextant-agent"), "lacks sextant-agent"),
        (&repack("sed -i s/GLIBC_2/GLIBC_3/g */sextant-agent"), "it needs GLIBC_3."),
    ] {
        publisher.fails(&format!("rm -r dist; cp -R intact dist; cd dist; {fault}; cd ..; {PUBLISH}"), error);
    }
    let publish_one = format!("{PUBLISH} --architecture x86_64");
    publisher.fails(&publish_one.replace("--plain-http", ""), "HTTP response to HTTPS client");
    assert!(!publisher.home.path().join("registry").exists());

    publisher.log_in("helm registry login --plain-http");
    publisher.ok(&publish_one);
    let index = publisher.ok(&format!("skopeo inspect --raw --tls-verify=false {IMAGE}"));
    assert!(index.contains("amd64") && !index.contains("arm64"), "{index}");
}
