import type {
  AuditAction,
  AuditReader,
  AuditRecord,
  AuditSubject,
  AuditTrail,
  AuditVerdict,
} from '../../../../src/base/logging/audit.ts'

/** An in-memory audit log. */
export class StubAudit implements AuditTrail, AuditReader {
  /** Records in order, such as `intent POST /api/tokens person:ada`. */
  readonly written: string[] = []
  readonly acts: AuditAction[] = []
  readonly subjects: (AuditSubject | undefined)[] = []
  readonly mirrors = { add: async () => {}, names: async () => [], query: async () => [] }
  failure: Error | undefined

  async begin(act: AuditAction) {
    await Promise.resolve()
    if (this.failure) throw this.failure
    this.acts.push(act)
    this.written.push(`intent ${act.act} ${act.who}`)
    return async (outcome: string, detail?: string, subject?: AuditSubject): Promise<void> => {
      this.subjects.push(subject)
      this.written.push(`${outcome} ${act.act} ${detail}`)
    }
  }

  refused(act: AuditAction, detail: string, outcome = 'refused'): void {
    this.acts.push(act)
    this.written.push(`${outcome} ${act.act} ${act.who} ${detail}`)
  }

  async query(): Promise<AuditRecord[]> {
    return [{ seq: 1, time: '2026-01-02T03:04:05.000Z', phase: 'intent', act: 'POST /api/tokens', who: 'person:ada' }]
  }

  async verify(): Promise<AuditVerdict> {
    return { records: 1, firstSeq: 1, lastSeq: 1, problems: [] }
  }
}
