import { Semaphore } from '../../base/async/semaphore.ts'
import type { CliContext, Output } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import type { ProjectFileService, WantedService } from './project.ts'
import { createUploads } from './uploads.ts'

/** Each may hold an exported image in the temporary directory. */
const AHEAD_MAX = 4

/**
 * Packs and uploads the services of a project. Those that only name an image run ahead, and their output waits for their turn. The others
 * run in order, because a build may start from the image of an earlier one.
 * @param onError called with the error of each service, in order. If it throws, the remaining services are cancelled
 * @returns undefined if the user interrupted it
 */
export async function prepareMembers(
  cli: CliContext,
  session: Session,
  project: string,
  members: readonly ProjectFileService[],
  onError: (member: ProjectFileService, error: unknown) => void,
): Promise<WantedService[] | undefined> {
  const interruption = cli.interruption()
  const cancelled = new AbortController()
  const signal = AbortSignal.any([interruption.signal, cancelled.signal])
  const uploadsFor = createUploads(session, project)
  const slots = new Semaphore(AHEAD_MAX)
  const turns = members.map((member) => {
    const { stderr, release } = heldOutput(cli.stderr)
    const own = { stderr: { value: stderr }, interruption: { value: () => ({ signal, dispose() {} }) } }
    const prepare = async () =>
      cancelled.signal.aborted ? undefined : member.prepare(uploadsFor(Object.create(cli, own)))
    return { member, release, prepare, ahead: member.namesImage ? slots.run(prepare) : undefined }
  })
  const settled = Promise.allSettled(turns.map(async ({ ahead }) => ahead))
  try {
    const services: WantedService[] = []
    for (const { member, release, prepare, ahead } of turns) {
      release()
      try {
        const wanted = await (ahead ?? prepare())
        if (!wanted) return undefined
        services.push(wanted)
      } catch (error) {
        onError(member, error)
      }
    }
    if (!signal.aborted) return services
    cli.stderr.write('Interrupted; nothing was deployed\n')
    return undefined
  } finally {
    cancelled.abort(new Error('the deploy has ended'))
    await settled
    interruption.dispose()
  }
}

/** Returns an output that holds back what is written until it is released. */
function heldOutput(output: Output): { stderr: Output; release: () => void } {
  let held: (string | Uint8Array)[] | undefined = []
  const { isTTY, columns, rows } = output
  const write: Output['write'] = (text) => (held ? held.push(text) : output.write(text))
  return {
    stderr: { write, ...(isTTY && { isTTY }), ...(columns && { columns }), ...(rows && { rows }) },
    release() {
      for (const text of held ?? []) output.write(text)
      held = undefined
    },
  }
}
