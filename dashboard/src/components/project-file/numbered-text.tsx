import { type ComponentProps, useRef } from 'react'

const ROWS = { min: 8, max: 26 }

/** A text area for code. Errors cite line numbers, and a wrapped line would look like wrong indentation. */
export function NumberedText(props: ComponentProps<'textarea'> & { value: string }) {
  const gutter = useRef<HTMLPreElement>(null)
  const numbers = props.value.split('\n').map((_line, index) => index + 1)

  return (
    <div className="file-text">
      <pre ref={gutter} aria-hidden>
        {numbers.join('\n')}
      </pre>
      <textarea
        rows={Math.min(ROWS.max, Math.max(ROWS.min, numbers.length + 1))}
        wrap="off"
        spellCheck={false}
        autoCapitalize="none"
        onScroll={({ currentTarget }) => gutter.current?.scrollTo({ top: currentTarget.scrollTop })}
        {...props}
      />
    </div>
  )
}
