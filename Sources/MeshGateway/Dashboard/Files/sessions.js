import { heading } from "./widgets.js";

export const sessionsPage = () => heading("Sessions");
