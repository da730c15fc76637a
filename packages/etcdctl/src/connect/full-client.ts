// Loaded on demand. A dynamic import of the library's index would put all of it into the chunk of its small helpers.
export { connect } from "@etcd-ts/client";
