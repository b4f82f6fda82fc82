/** Keeps the secrets of connection strings out of messages. */

const SECRET_PARAMETER = /((?:pass(?:word\d?|wd|phrase)?|pwd|secret)\s?=).+/is

/** Redacts a secret that is not in the query of a URL, as in `host=db password=…`. Its end is unknown, so the rest of the text goes too. */
export const redactParameters = (text: string): string => text.replace(SECRET_PARAMETER, '$1***')
