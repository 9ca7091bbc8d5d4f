//! Probes other executors for a scheduler, which cannot see a network partition between them.
use ancho_core::{
    node_calls::{NodeCalls, decode, encode},
    probe::{SILENT_TICKS, UNREACHABLE_CALL, ping, tick},
};
use ancho_exec::plan::channels::Channels;
use futures::future::join_all;

/// Answers [`UNREACHABLE_CALL`].
pub(crate) fn serve(calls: &NodeCalls) {
    // Its own, so that no probe queues behind rows.
    let channels = Channels::default();
    calls.serve(UNREACHABLE_CALL, move |body| {
        let channels = channels.clone();
        Box::pin(async move {
            let urls: Vec<String> = decode(&body)?;
            let probes: Vec<_> = urls.into_iter().map(|url| if_silent(channels.clone(), url)).collect();
            encode(&join_all(probes).await.into_iter().flatten().collect::<Vec<String>>())
        })
    });
}

async fn if_silent(channels: Channels, url: String) -> Option<String> {
    let channel = channels.get(&url).ok()?;
    let answer = async {
        while ping(channel.clone()).await.is_err() {
            tick().await;
        }
    };
    let silence = async {
        for _ in 0..SILENT_TICKS {
            tick().await.then_some(())?;
        }
        Some(url)
    };
    tokio::select! {
        biased;
        () = answer => None,
        silent = silence => silent,
    }
}
