import type { RecordAction } from '../../../../src/access/tokens/record-action.ts'

/** Sign-in options for tests that need no audit log. */
export const UNRECORDED: { record: RecordAction } = { record: async () => {} }
