import { dirname } from 'node:path'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { allDeployments, deploymentsFor } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'
import type { SharedImages } from '../images/deploy-image.ts'
import { findBase, imageProvider, packThenUpload } from '../service/pack-and-upload.ts'
import type { Uploads } from './project.ts'

const SHARED_LISTS: readonly string[] = ['GET /cluster/nodes', 'GET /api/deployments', 'GET /api/artifacts']

/** Returns a session that fetches each list once for all services of a project. A request per service would soon exceed the rate limit. */
export function withSharedLists(session: Session, project: string, isEager = false): Session {
  const lists = new Map<string, Promise<unknown>>()
  const send = session.call.bind(session) as (route: string, options?: object) => Promise<unknown>
  const call: typeof send = (route, options) => {
    if (options || !SHARED_LISTS.includes(route)) return send(route, options)
    const list = lists.get(route) ?? (route === 'GET /api/deployments' ? deploymentsFor(session, project) : send(route))
    lists.set(route, list)
    return list
  }
  // Whoever uses a list gets its error.
  if (isEager) for (const route of SHARED_LISTS) call(route).catch(() => {})
  return {
    get url() {
      return session.url
    },
    coordinatorUrls: session.coordinatorUrls,
    leaderTarget: session.leaderTarget,
    login: session.login,
    call: call as Session['call'],
    events: session.events.bind(session),
    open: session.open.bind(session),
    at: session.at.bind(session),
  }
}

/** @returns a function that provides the uploads of one service */
export function createUploads(session: Session, project: string): (cli: CliContext) => Uploads {
  const shared: SharedImages = { project, images: new Map(), layers: new Map(), builtTags: new Set() }
  const hashes = new Map<string, string>()
  /** A bundle that is deployed cannot be removed before this deploy uses it. */
  const isStored = async (digest: string): Promise<boolean> =>
    (await allDeployments(session)).some(({ deployment }) => deployment.artifact === digest) &&
    (await session.call('GET /api/artifacts')).artifacts.some((artifact) => artifact.digest === digest)
  return (cli) => ({
    session,
    note: (text) => void cli.stderr.write(`${plain(text)}\n`),
    upload(flags, pack, worded) {
      return packThenUpload(
        cli,
        session,
        (file, signal, mayPatch) => {
          const ended = new AbortController()
          const needs = { cli, session, flags, temporary: dirname(file), shared }
          return pack(file, {
            signal,
            hashes,
            imageOf: imageProvider({ ...needs, signal: AbortSignal.any([signal, ended.signal]) }),
            baseOf: mayPatch ? (service) => findBase(session, service, signal) : undefined,
          }).finally(() => ended.abort(new Error('packing has ended')))
        },
        { isStored, worded },
      )
    },
  })
}
