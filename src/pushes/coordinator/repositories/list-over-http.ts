/*
 * Asks a server for its branches with one request of git's protocol version 2 (gitprotocol-v2, command `ls-refs`). Starting git and a TLS
 * connection for every poll would cost the leader many times as much. Anything unusual is left to git, which also explains the failures.
 */
import { readStart } from '../../../platform/os/index.ts'
import { userOf, withoutUser } from './repository-url.ts'

const FLUSH = '0000'
const LENGTH_DIGITS = 4

/** @returns the lines that `git ls-remote` would print, possibly with more branches; undefined unless the response is complete and has one */
export async function listOverHttp(
  { url, token }: { url: string; token?: string | undefined },
  patterns: readonly string[],
  { signal, bytesMax }: { signal: AbortSignal; bytesMax: number },
): Promise<string | undefined> {
  if (!/^https?:/.test(url)) return undefined
  const prefixes = patterns.map((pattern) => packet(`ref-prefix refs/heads/${pattern.replace(/\*.*/s, '')}\n`))
  try {
    const response = await fetch(`${withoutUser(url).replace(/\/+$/, '')}/git-upload-pack`, {
      method: 'POST',
      body: `${packet('command=ls-refs\n')}0001${prefixes.join('')}${FLUSH}`,
      headers: {
        ...(token !== undefined && { authorization: `Basic ${btoa(`${userOf(url)}:${token}`)}` }),
        'content-type': 'application/x-git-upload-pack-request',
        'git-protocol': 'version=2',
        'user-agent': 'git/p2p-core',
      },
      // The token must reach no other server.
      redirect: 'error',
      signal,
    })
    const { bytes, isCut } = await readStart(response.body ?? [], bytesMax)
    return response.ok && !isCut ? linesIn(bytes) : undefined
  } catch {
    return undefined
  }
}

function packet(text: string): string {
  return (Buffer.byteLength(text) + LENGTH_DIGITS).toString(16).padStart(LENGTH_DIGITS, '0') + text
}

function linesIn(packets: Buffer): string | undefined {
  let lines = ''
  for (let at = 0; at < packets.length; ) {
    const header = packets.toString('latin1', at, at + LENGTH_DIGITS)
    if (header === FLUSH) return lines || undefined
    const end = at + Number(`0x${header}`)
    const [, commit, name] =
      /^([\da-f]{40}) (refs\/[^ \n]+)\n?$/.exec(packets.toString('utf8', at + LENGTH_DIGITS, end)) ?? []
    if (name === undefined) return undefined
    lines += `${commit}\t${name}\n`
    at = end
  }
  return undefined
}
