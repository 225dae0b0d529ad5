import { heading } from "./widgets.js";

export const documentsPage = () => heading("Documents");
