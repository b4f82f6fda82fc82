/** Quotes text for SQL statements. */

export function quoteIdentifier(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}

/** Returns an escape string constant, whose meaning does not depend on `standard_conforming_strings`. */
export function quoteLiteral(text: string): string {
  return `E'${text.replace(/['\\]/g, '$&$&')}'`
}
