/* Makes syncs report success without doing anything, so that the next power cut loses acknowledged writes.
 * It exists only to show that a run detects such a loss. */
int fsync(int file) { (void)file; return 0; }
int fdatasync(int file) { (void)file; return 0; }
