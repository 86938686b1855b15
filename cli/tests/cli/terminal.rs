//! Runs the binary in a pseudo-terminal of 80 x 24, which `script` makes, and reads its screen.

use std::{
    io::{Read as _, Write as _},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::Instant,
};

use crate::support::PATIENCE;

/// The terminal is hung up when this goes out of scope.
pub(crate) struct Terminal {
    script: Child,
    chunks: Receiver<Vec<u8>>,
    written: Vec<u8>,
}

impl Terminal {
    pub(crate) fn run(arguments: &str) -> Self {
        let line = format!(
            r#"stty cols 80 rows 24; modes=$(stty -a); "$BINARY" {arguments}; echo "code $?"
            [ "$modes" = "$(stty -a)" ] && echo same modes; echo the end"#
        );
        Self::shell(&line)
    }

    /// Runs a line of the shell, in which `$BINARY` is the binary.
    pub(crate) fn shell(line: &str) -> Self {
        let arguments: &[&str] = if cfg!(target_os = "linux") {
            &["-qfc", line, "/dev/null"]
        } else {
            &["-q", "/dev/null", "/bin/sh", "-c", line]
        };
        let mut script = Command::new("script")
            .args(arguments)
            .env("SHELL", "/bin/sh")
            .env("BINARY", env!("CARGO_BIN_EXE_kelda"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("script is installed");
        let mut stdout = script.stdout.take().expect("it is piped");
        let (sender, chunks) = mpsc::sync_channel(10_000);
        thread::spawn(move || {
            let mut buffer = [0; 8192];
            while let Ok(count @ 1..) = stdout.read(&mut buffer) {
                let _ = sender.send(buffer[..count].to_vec());
            }
        });
        Self {
            script,
            chunks,
            written: Vec::new(),
        }
    }

    /// All that a line of the shell writes. The line must succeed.
    #[track_caller]
    pub(crate) fn output(line: &str) -> String {
        let mut terminal = Self::shell(&format!("{line} && echo the end"));
        terminal.read_until(|written| written.contains("the end"))
    }

    /// Waits until the condition holds for the lines on the screen.
    #[track_caller]
    pub(crate) fn shows(&mut self, condition: impl Fn(&str) -> bool) {
        self.read_until(|written| condition(&screen(written)));
    }

    /// The screen as it was first drawn. Each frame ends by hiding the cursor.
    pub(crate) fn first_frame(&mut self) -> String {
        const END: &str = "\x1b[?25l";
        let written = self.read_until(|written| written.contains(END));
        screen(written.split_once(END).expect("it was there").0)
    }

    /// Types a key, after which the program must succeed and leave the terminal as it was.
    pub(crate) fn ends_with(mut self, key: u8) {
        let keyboard = self.script.stdin.as_mut().expect("it is piped");
        keyboard.write_all(&[key]).expect("script reads");
        let written = self.read_until(|written| written.contains("the end"));
        let (_, last) = written
            .rsplit_once("\x1b[?25l")
            .expect("the cursor was hidden");
        // The cursor, and the screen that was there before.
        for expected in ["\x1b[?25h", "\x1b[?1049l", "code 0", "same modes"] {
            assert!(last.contains(expected), "{expected:?}: {last:?}");
        }
    }

    #[track_caller]
    fn read_until(&mut self, condition: impl Fn(&str) -> bool) -> String {
        let start = Instant::now();
        loop {
            self.written.extend(self.chunks.try_iter().flatten());
            let written = String::from_utf8_lossy(&self.written).into_owned();
            if condition(&written) {
                return written;
            }
            match self
                .chunks
                .recv_timeout(PATIENCE.saturating_sub(start.elapsed()))
            {
                Ok(chunk) => self.written.extend(chunk),
                Err(error) => panic!("{error}; the screen:\n{}", screen(&written)),
            }
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}

/// Follows the moves of the cursor, and ignores other control sequences.
fn screen(written: &str) -> String {
    let mut cells = [[' '; 80]; 24];
    let (mut row, mut column) = (0, 0);
    for piece in format!("m{written}").split("\x1b[") {
        let Some(end) = piece.find(|it: char| it.is_ascii_alphabetic()) else {
            continue;
        };
        let (sequence, text) = piece.split_at(end + 1);
        if let Some(place) = sequence.strip_suffix('H').and_then(|it| it.split_once(';')) {
            [row, column] = [place.0, place.1].map(|it| it.parse::<usize>().expect("a number") - 1);
        }
        for letter in text.chars().filter(|it| !it.is_control()) {
            if let Some(cell) = cells[row].get_mut(column) {
                *cell = letter;
            }
            column += 1;
        }
    }
    cells.map(String::from_iter).join("\n")
}
