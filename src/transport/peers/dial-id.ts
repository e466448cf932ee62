/** Names one request for a channel: the run of the dialling node and a number that grows with each of its requests. */
export interface DialId {
  /** 16 hex digits, drawn at every start of the node. */
  instance: string
  count: number
}

/** As it travels: `0123456789abcdef.42`. */
export function formatDialId({ instance, count }: DialId): string {
  return `${instance}.${count}`
}

/** @returns undefined when the text is missing or has another form */
export function parseDialId(text: unknown): DialId | undefined {
  const match = typeof text === 'string' ? /^([0-9a-f]{16})\.(\d{1,15})$/.exec(text) : undefined
  return match ? { instance: match[1] as string, count: Number(match[2]) } : undefined
}

/** Whether `dial` was made after `known`: later in the same run of the node, or in another run, which must be a newer one. */
export function isLaterDial(dial: DialId, known: DialId): boolean {
  return isOtherRun(dial, known) || dial.count > known.count
}

/**
 * Whether `dial` comes from another run of the node. It was started again, and has lost the channel by which `known` is known. Where that
 * still answers, a second machine has the node's identity: the one that was there first stays.
 */
export function isOtherRun(dial: Pick<DialId, 'instance'>, known: Pick<DialId, 'instance'>): boolean {
  return dial.instance !== known.instance
}
