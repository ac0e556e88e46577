//! Producers that write all through a test.

use super::*;
use rdkafka::config::RDKafkaLogLevel;
use std::collections::VecDeque;
use tokio::task::JoinHandle;

const LOG_LINES_MAX: usize = 300;

/// An idempotent producer of librdkafka that writes until it is stopped, for ten minutes at most.
pub(super) struct Writer {
    stop: Arc<AtomicBool>,
    pub(super) acknowledged: Arc<Mutex<Vec<Seen>>>,
    log: ClientLog,
    running: JoinHandle<()>,
}

impl Writer {
    pub(super) fn start(bootstrap: &str) -> Writer {
        let (mut config, log) = (client(bootstrap), ClientLog::default());
        config
            .set("enable.idempotence", "true")
            .set("debug", "broker,eos,metadata")
            .set_log_level(RDKafkaLogLevel::Debug);
        let producer: FutureProducer<_> = config.create_with_context(log.clone()).unwrap();
        let (stop, acknowledged) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(Vec::new())));
        let (stopping, seen) = (stop.clone(), acknowledged.clone());
        let running = tokio::spawn(async move {
            let mut pace = tokio::time::interval(Duration::from_millis(20));
            for round in (0..30_000).take_while(|_| !stopping.load(Ordering::SeqCst)) {
                pace.tick().await;
                let sent = send_all(&producer, TOPIC, &format!("rdkafka-{round}"), 4).await;
                seen.lock().extend(sent);
            }
        });
        Writer { stop, acknowledged, log, running }
    }

    /// Waits until it has written a record after this call.
    pub(super) async fn goes_on(&self) {
        let before = self.acknowledged.lock().len() + 4;
        wait_for("librdkafka to write", PATIENCE, async || {
            assert!(!self.running.is_finished(), "the producer has failed:\n{}", self.log.text());
            ensure!(self.acknowledged.lock().len() > before, "not yet");
            Ok(())
        })
        .await
        .unwrap_or_else(|error| panic!("{error:#}\n{}", self.log.text()));
    }

    pub(super) async fn stop(self) -> Vec<Seen> {
        self.stop.store(true, Ordering::SeqCst);
        self.running.await.unwrap();
        std::mem::take(&mut self.acknowledged.lock())
    }
}

/// librdkafka. `PRIMACY_TEST_LIBRARIES=java-4.4,franz-go` adds these, which needs a machine without other tests.
pub(super) struct Writers(Writer, Vec<Application>);

impl Writers {
    pub(super) fn start(d: &KafkaDeployment, gates: &str) -> Writers {
        let named = std::env::var("PRIMACY_TEST_LIBRARIES").unwrap_or_default();
        let wanted = LIBRARIES.into_iter().filter(|library| named.split(',').any(|name| name == *library));
        let start = |library| Application::start(library, d.dir.path(), gates, TOPIC, 20).unwrap();
        Writers(Writer::start(gates), wanted.map(start).collect())
    }

    pub(super) async fn go_on(&self) {
        let applications = futures::future::try_join_all(self.1.iter().map(|one| one.goes_on(PATIENCE)));
        tokio::join!(self.0.goes_on(), applications).1.unwrap();
    }

    pub(super) async fn stop(self) -> Vec<Seen> {
        let mut acknowledged = self.0.stop().await;
        for application in self.1 {
            application.stop().unwrap();
            acknowledged.extend(application.written().unwrap());
        }
        acknowledged
    }
}

/// The last lines of librdkafka's log. Only they tell why it writes nothing.
#[derive(Clone, Default)]
struct ClientLog(Arc<Mutex<VecDeque<String>>>);

impl ClientLog {
    fn text(&self) -> String {
        self.0.lock().make_contiguous().join("\n")
    }
}

impl ClientContext for ClientLog {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        let mut lines = self.0.lock();
        if lines.len() == LOG_LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(format!("{} {facility} {message}", now_ms()));
    }
}
