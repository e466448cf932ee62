/* What a visit of a page has found, and the one rule that compares two visits. */

/** The scripts and stylesheets of one page that a visit requests. */
export const ASSETS_MAX = 100

/** `error` includes no response at all, and `local` is a redirect that visitors cannot follow, as to localhost. */
export const PAGE_FAULTS = ['error', 'loop', 'local', 'missing', 'empty'] as const

/** What a later visit is compared with. It is stored and sent between nodes, so it holds nothing that the app has sent. */
export interface PageState {
  /** The status after the redirects. Absent if there was no response. */
  status?: number | undefined
  fault?: (typeof PAGE_FAULTS)[number] | undefined
  /** The keys of the assets that were not seen to load. Absent if nothing is known about the page's content. */
  excusedAssets?: readonly string[] | undefined
  /** Set if a shorter path's service answered, perhaps with a fallback page. The page may never have existed. */
  isInherited?: true | undefined
}

/** By `pageKey`. */
export type PageStates = Readonly<Record<string, PageState>>

export interface BrokenAsset {
  /** Stays the same when a build changes the hash in the asset's name. */
  key: string
  /** A clause such as `its script /app.js responds with 404`. */
  text: string
}

export interface VisitedPage extends PageState {
  brokenAssets: readonly BrokenAsset[]
}

/** Whether a change could make the page worse. An API without a home page can still begin to fail. */
export function isUsable(state: PageState | undefined): state is PageState {
  return state !== undefined && state.fault !== 'error' && state.fault !== 'loop' && state.fault !== 'local'
}

/** Whether a page is broken in a way that it was not before. */
export function isWorse(now: VisitedPage, before: PageState | undefined, isListed: boolean): boolean {
  if (!isUsable(before)) return false

  const { status = 0, fault, excusedAssets, isInherited } = before
  const isUnproven = isInherited === true && !isListed
  switch (now.fault) {
    case 'error':
      return !(isUnproven && now.status === 400)
    case 'loop':
    case 'local':
      return true
    case 'missing':
      return !isUnproven && (status < 400 || (isListed && (status === 401 || status === 403)))
    case 'empty':
      return !isUnproven && status === 200 && fault === undefined && excusedAssets !== undefined
    case undefined:
      return status < 400 && fault === undefined && newlyBroken(now, before).length > 0
  }
}

/** Each asset that was broken before excuses only one, so that it cannot hide another with a similar name. */
export function newlyBroken({ brokenAssets }: VisitedPage, before: PageState | undefined): BrokenAsset[] {
  if (!before?.excusedAssets) return []

  const excused = [...before.excusedAssets]
  const added: BrokenAsset[] = []
  for (const asset of brokenAssets) {
    const index = excused.indexOf(asset.key)
    if (index === -1) added.push(asset)
    else excused.splice(index, 1)
  }
  return added
}
