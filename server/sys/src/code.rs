//! The resident pages of the program's code.

use std::{fs, io, ops::Range};

/// Takes the program's code and constants out of its resident memory. They stay in the page cache, and each comes back with a
/// minor fault when it is used. Linux maps 64 KiB around a fault, so a start leaves most of the program resident.
///
/// # Errors
/// Where `/proc` is not as on Linux.
pub fn unmap_code_pages() -> io::Result<()> {
    let smaps = fs::read("/proc/self/smaps")?;
    let here = unmap_code_pages as *const () as usize;
    for range in unchanged_mappings(&String::from_utf8_lossy(&smaps), here) {
        let start = std::ptr::without_provenance_mut(range.start);
        // SAFETY: the range maps the program's own file, which stays mapped until the process ends. It cannot be written to
        // and has no private copy of a page, so the next access reads the same bytes from the file.
        if unsafe { libc::madvise(start, range.len(), libc::MADV_DONTNEED) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

struct Mapping<'s> {
    addresses: Range<usize>,
    /// Device and inode.
    file: (&'s str, &'s str),
    is_writable: bool,
    /// A relocation or a breakpoint makes a private copy of a page, also in a mapping that is read-only now.
    may_have_copies: bool,
}

impl<'s> Mapping<'s> {
    /// Reads the first line of an entry; see proc_pid_smaps(5).
    fn parse(line: &'s str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let (start, end) = words.next()?.split_once('-')?;
        let address = |hex| usize::from_str_radix(hex, 16).ok();
        Some(Self {
            addresses: address(start)?..address(end)?,
            is_writable: words.next()?.contains('w'),
            file: (words.nth(1)?, words.next()?),
            may_have_copies: true,
        })
    }
}

/// The read-only mappings of the file at `address` that have only that file's bytes.
fn unchanged_mappings(smaps: &str, address: usize) -> Vec<Range<usize>> {
    let (mut mappings, mut is_anonymous) = (Vec::new(), true);
    for line in smaps.lines() {
        let is_zero = |field| Some(line.strip_prefix(field)?.trim() == "0 kB");
        if let Some(mapping) = Mapping::parse(line) {
            mappings.push(mapping);
            is_anonymous = true;
        } else if let Some(is_zero) = is_zero("Anonymous:") {
            is_anonymous = !is_zero;
        } else if let Some((is_zero, mapping)) = is_zero("Swap:").zip(mappings.last_mut()) {
            mapping.may_have_copies = is_anonymous || !is_zero;
        }
    }
    let own = mappings.iter().find(|it| it.addresses.contains(&address));
    // A packed program runs from anonymous memory, whose inode is 0.
    let file = own.map(|it| it.file).filter(|(_, inode)| *inode != "0");
    mappings.retain(|it| Some(it.file) == file && !it.is_writable && !it.may_have_copies);
    mappings.into_iter().map(|it| it.addresses).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_unchanged_pages_of_the_program_are_chosen() {
        let entries = [
            ("1000-2000 r--p 0 fe:00 7 /bin/a b (deleted)", 0, 0),
            ("2000-3000 r-xp 1000 fe:00 7 /bin/a b (deleted)", 0, 0),
            ("3000-4000 r--p 2000 fe:00 7 /bin/a b (deleted)", 4, 0),
            ("4000-5000 r--p 3000 fe:00 7 /bin/a b (deleted)", 0, 4),
            ("5000-6000 rw-p 4000 fe:00 7 /bin/a b (deleted)", 0, 0),
            ("6000-7000 r-xp 0 fe:01 7 /lib/c", 0, 0),
            ("7000-8000 r-xp 0 00:00 0", 0, 0),
        ];
        let mut smaps = String::from_iter(entries.map(|(head, anonymous, swap)| {
            format!("{head}\nRss: 4 kB\nAnonymous:  {anonymous} kB\nSwap:  {swap} kB\n")
        }));
        smaps += "8000-9000 r--p 5000 fe:00 7 /bin/a b (deleted)\nSwap: 0 kB\n";
        assert_eq!(
            unchanged_mappings(&smaps, 0x2500),
            [0x1000..0x2000, 0x2000..0x3000]
        );
        assert_eq!(unchanged_mappings(&smaps, 0x7500), []);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn constants_leave_the_resident_memory_and_read_the_same_afterwards() {
        static CONSTANTS: [u8; 4 << 20] = [1; 4 << 20];
        let read = || {
            let pages = std::hint::black_box(&CONSTANTS).iter().step_by(4096);
            pages.map(|it| usize::from(*it)).sum::<usize>()
        };
        assert_eq!(read(), 1024);
        let before = crate::resident_kib("RssFile:") + crate::resident_kib("RssShmem:");
        unmap_code_pages().expect("Linux");
        let after = crate::resident_kib("RssFile:") + crate::resident_kib("RssShmem:");
        assert!(after + 2048 < before, "{before} KiB, then {after}");
        assert_eq!(read(), 1024);
    }
}
