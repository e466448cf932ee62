/** Status category; `busy` means in progress. A status is always shown with a shape and a label, never by colour alone. */
export type Tone = 'ok' | 'warn' | 'bad' | 'off' | 'busy'
