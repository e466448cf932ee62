/** Marks our own notes and guesses in a build's log, which the CLI shows even if it hides the rest. */
export const BUILD_NOTE_PREFIX = 'p2p: '
