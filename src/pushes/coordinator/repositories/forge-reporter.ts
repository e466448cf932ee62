import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { messageOf } from '../../../base/errors.ts'
import type { Push } from '../../plan/pushes.ts'
import { commitStatusOf } from './commit-status.ts'
import { remoteOf } from './repository-record.ts'
import type { Watched } from './watcher-needs.ts'
import { failedTrialOf } from '../../plan/push-trial.ts'

/** Keeps the commit statuses on a repository's forge up to date. */
export class ForgeReporter {
  /** Why the forge did not accept the last status. */
  error: string | undefined
  readonly #watched: Watched
  readonly #reports = new SerialQueue()

  constructor(watched: Watched) {
    this.#watched = watched
  }

  get settled(): Promise<unknown> {
    return this.#reports.settled
  }

  reportSoon(): void {
    if (!this.#watched.record().forge) return
    void this.#reports.runMerged(async () => {
      try {
        for (const push of this.#watched.store.pushes.values()) {
          const siteFailure = this.#siteFailureOf(push)
          const isDue = !push.isReported || siteFailure !== push.siteFailure
          if (isDue && !push.displaced && push.state !== 'waiting') await this.#report({ ...push, siteFailure })
        }
      } catch (error) {
        this.error = messageOf(error)
      }
    })
  }

  /** A commit that was rolled back keeps its last result. */
  #siteFailureOf(push: Push): string | undefined {
    const { project, commit, state, siteFailure } = push
    if (state !== 'succeeded') return undefined

    const trial = failedTrialOf(push, this.#watched.needs.projects)
    // A variable may still fix a page, and the commit then works.
    if (trial && !trial.isOfPage)
      return trial.undoneBy === undefined ? trial.title : `${trial.title}. The deploy was undone`

    const running = this.#watched.needs.projects.get(project)?.revision?.source?.commit
    if (running === undefined || !commit.startsWith(running)) return siteFailure
    const now = this.#watched.needs.siteFailure?.(project)
    return now && (siteFailure ?? now)
  }

  async #report(push: Push): Promise<void> {
    const { previews, sendCommitStatus, publicUrl, hostUrl } = this.#watched.needs
    const { name, forge, token } = this.#watched.record()
    const { branch, project, state } = push
    if (!forge || token === undefined) return
    const preview = previews.list().find(({ runsAs, state: now }) => runsAs === project && now !== 'removing')
    const [host] = state === 'succeeded' ? (preview?.hosts ?? []) : []
    const link = host === undefined ? `${publicUrl()}/dashboard/projects/${preview ? project : name}` : hostUrl(host)
    const status = commitStatusOf(name, push, link)
    this.error = await sendCommitStatus(
      forge,
      token,
      status,
      this.#watched.signal,
      remoteOf(this.#watched.record(), this.#watched.needs).external,
    )

    await this.#watched.store.change(branch, (now) => {
      if (now?.commit !== push.commit || now.state !== state || now.atMs !== push.atMs) return undefined
      return { push: { ...now, isReported: true, siteFailure: push.siteFailure } }
    })
  }
}
