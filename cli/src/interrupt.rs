//! Ctrl-C for commands that have something to bring to an end. The others die of it, as any program does.

use std::{io, thread, time::Duration};

use tokio::{
    runtime::Builder,
    signal::unix::{SignalKind, signal},
    sync::oneshot,
};

use crate::failure::Exit;

/// What a command may wait for after Ctrl-C, for instance until its output is written.
pub(crate) const SETTLE_MAX: Duration = Duration::from_millis(500);
/// When the process ends although the command has not. It may hang in any of its outputs, whose reader stands still.
const END_AFTER: Duration = Duration::from_millis(800);

// Ctrl-C ends a command within a second.
const _: () = assert!(SETTLE_MAX.as_millis() < END_AFTER.as_millis() && END_AFTER.as_secs() < 1);

/// Tells of the first Ctrl-C; soon after it the process ends in any case.
pub(crate) fn listen() -> io::Result<oneshot::Receiver<()>> {
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let mut interrupt = {
        let _entered = runtime.enter();
        signal(SignalKind::interrupt())?
    };
    let (told, listener) = oneshot::channel();
    // Apart from the command's own thread, which may hang.
    thread::spawn(move || {
        runtime.block_on(interrupt.recv());
        // The command may have ended by itself.
        let _ = told.send(());
        thread::sleep(END_AFTER);
        std::process::exit(Exit::Interrupted as i32);
    });
    Ok(listener)
}
