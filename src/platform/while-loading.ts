import { setV8Flag } from './v8-flag.ts'

/** All or none: without Maglev TurboFan begins earlier, and what Maglev compiles without TurboFan never gets to it. */
const COMPILERS = ['sparkplug', 'maglev', 'turbofan']

/** A compiler that this Node.js lacks, or was told to do without, must not be switched on. */
const HAS_ALL =
  (process.config.variables as { v8_enable_maglev?: number }).v8_enable_maglev === 1 &&
  !/--(jitless|lite.mode|max.opt|disable.optimizing|no.?(sparkplug|maglev|turbofan|opt))/.test(
    `${process.execArgv.join(' ')} ${process.env['NODE_OPTIONS']}`,
  )

let loads = 0

/**
 * Runs `load` without V8's compilers. Loading a large part of the program makes many functions hot that never run again; their machine
 * code and the compilers' own memory would stay. What was compiled before goes on at its speed.
 * @param load is short, waits for nothing outside, and runs no code of users
 */
export async function whileLoading<T>(load: () => Promise<T>): Promise<T> {
  if (!HAS_ALL) return load()
  if (loads++ === 0) for (const compiler of COMPILERS) setV8Flag(`--no-${compiler}`)
  try {
    return await load()
  } finally {
    if (--loads === 0) for (const compiler of COMPILERS) setV8Flag(`--${compiler}`)
  }
}
