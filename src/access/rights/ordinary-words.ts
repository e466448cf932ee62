/** Words that the cluster's own sentences use. As names, they would say nothing about their owners. */
const COMMON_WORDS: ReadonlySet<string> = new Set(
  `a about after again all an and another any are as at be because been before but by can do does down each first for
  from has have if in is it its last more new next no not now of off old on once one only or other out own run see set
  so still than that the their then there this to too two up use was when which will with yet you your
  add admin agent app backup backups branch build change check cluster code command commit container data database
  default deploy domain env error file files fix folder gateway health history host hosts image instance job key limit
  log login logs main memory metrics name node nodes page pages plan port preview production project projects push
  release repos request requests restore revision rollback secret secrets server service services site start status
  stop test time token update user value variable version volume web why worker p2p`.split(/\s+/),
)

const CONTEXT_CHARACTERS = 16
const BEFORE_NAME = /\b(project|service|belongs to) $/i
const AFTER_NAME = /^ (project|service)\b/
/** The cluster puts no article before a name. */
const BEFORE_NOUN = /\b(an?|the|its|your) $/i

/** Whether a word that is also someone's name is only part of the sentence here. In doubt, it is a name. */
export function isOrdinaryWord(word: string, text: string, offset: number): boolean {
  const before = text.slice(Math.max(0, offset - CONTEXT_CHARACTERS), offset)
  if (BEFORE_NAME.test(before)) return false
  if (COMMON_WORDS.has(word)) return true

  const after = text.slice(offset + word.length)
  return /^[a-z]+$/.test(word) && BEFORE_NOUN.test(before) && !AFTER_NAME.test(after)
}
