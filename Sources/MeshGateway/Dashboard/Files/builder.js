import { heading } from "./widgets.js";

export const builderPage = () => heading("Builder");
